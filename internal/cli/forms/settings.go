package forms

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/cli/alertcmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/gatewaycmd"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/cli/iscsicmd"
	"github.com/ashlarfs/ashlar/internal/cli/keycmd"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/cli/smbcmd"
	"github.com/ashlarfs/ashlar/internal/cli/snapshotcmd"
	"github.com/ashlarfs/ashlar/internal/cli/trashcmd"
	"github.com/ashlarfs/ashlar/internal/cli/volumecmd"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/report"
)

// editors has the commands whose forms open with the current values.
var editors = map[string]editor{
	"address set": {current: viaAdmin(addressValues), names: 1},
	"alert edit":  {current: viaAdmin(receiverValues), names: 1, hasKinds: true},
	"alert set":   {current: viaAdmin(alertValues)},
	"backup set": {
		current: viaAdmin(backupValues), names: 1, together: []string{"verify-every", "verify-parts"}, adjust: addAccessKey,
		emptied: map[string]string{"exclude": "exclude=none", "node": "node=any", "bandwidth": "bandwidth=0"},
	},
	"bucket proxy set":     {current: viaAdmin(proxyValues), replaces: true},
	"bucket retention set": {current: viaAdmin(maxRetentionValues), replaces: true},
	"bucket set": {current: viaAdmin(bucketValues), names: 1, emptied: map[string]string{
		"retention": "retention=none", "location": "location=none", s3cmd.BlockFlag: s3cmd.BlockFlag + "=none",
	}},
	"console user set":        {current: viaAdmin(consoleUserValues), names: 1},
	"disk set":                {current: diskValues, names: 1},
	"dns set":                 {current: viaAdmin(zoneValues), names: 1},
	"encryption recovery-key": {current: viaAdmin(encryptionAtRestValues), replaces: true},
	"encryption require":      {current: viaAdmin(encryptionAtRestValues), replaces: true},
	"export principal set":    {current: viaAdmin(principalValues), names: 1, replaces: true},
	"export set":              {current: viaAdmin(exportValues), names: 1, selects: "to", emptied: map[string]string{"xprtsec": "xprtsec=none:tls:mtls"}},
	"image limit":             {current: imageValues(imageLimitValues), names: 1, emptied: map[string]string{"iops": "iops=0", "bandwidth": "bandwidth=0", "burst": "burst=0"}},
	"image resize":            {current: imageValues(imageSizeValues), names: 1, replaces: true},
	"key set": {
		current: viaAdmin(keyValues), names: 1, together: []string{"uid", "gid"},
		emptied: map[string]string{"bucket": "clear=bucket", "from": "clear=from", "uid": "clear=uid", "gid": "clear=uid", "create-in": "clear=create-in", "owner": "clear=owner", "expires": "expires=never"},
	},
	"metadata set": {current: metadataValues},
	"pool set":     {current: poolValues, names: 1},
	"quota set":    {current: quotaValues, names: 1, selects: "user group", emptied: map[string]string{"bytes": "bytes=none", "inodes": "inodes=none"}},
	"scrub set":    {current: scrubValues},
	"share set": {
		current: viaAdmin(shareValues), names: 1, adjust: clearRemovedOptions,
		emptied: map[string]string{"users": "clear=users", "to": "to=ALL", "time-machine-size": "clear=" + admin.TimeMachineSizeOption, "option": "option="},
	},
	"smb enable":            {current: viaAdmin(smbServerValues), replaces: true},
	"snapshot schedule add": {current: viaAdmin(scheduleValues), names: 1, replaces: true},
	"target lun set": {current: lunValues, names: 2, emptied: map[string]string{
		"allow": "allow=ALL", "iops": "iops=0", "bandwidth": "bandwidth=0", "burst": "burst=0",
		"initiator-iops": "initiator-iops=0", "initiator-bandwidth": "initiator-bandwidth=0", "initiator-burst": "initiator-burst=0",
	}},
	"target set":    {current: targetValues, names: 1, emptied: map[string]string{"sessions": "sessions=0"}},
	"tier set":      {current: tierValues, names: 1},
	"trash set":     {current: trashValues, selects: "images"},
	"trust encrypt": {current: viaAdmin(encryptionValues), replaces: true},
	"volume set":    {current: volumeValues, names: 1},
}

// viaAdmin makes an editor's function of one that needs a connection.
func viaAdmin(read func(context.Context, *admin.Conn, console.Call) command.SettingValues) func(*choiceLookup) command.SettingValues {
	return func(l *choiceLookup) (values command.SettingValues) {
		_ = l.inv.Admin(func(a *admin.Conn) error { // without an answer the form has no values
			values = read(l.c.Context(), a, l.Call)
			return nil
		})
		return values
	}
}

func texts[T any](list []T) (out []string) {
	for _, item := range list {
		out = append(out, fmt.Sprint(item))
	}
	return out
}

// countOr writes a number, and 0 as zero.
func countOr[T uint32 | uint64](n T, zero string) string {
	if n == 0 {
		return zero
	}
	return fmt.Sprint(n)
}

func addressValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	all, _, _ := admin.ReadAddresses(ctx, a) // see viaAdmin, also for the errors below
	want, _ := address.ParseAddr(call.Args[0])
	for _, o := range all {
		if o.Net.Addr() == want && len(call.Args) == 1 {
			return command.SettingValues{"pool": o.Pool, "failback": map[bool]string{false: "auto", true: "never"}[o.NoFailback]}
		}
	}
	return nil
}

func alertValues(ctx context.Context, a *admin.Conn, _ console.Call) command.SettingValues {
	conf, err := alert.ReadConfig(ctx, a)
	if err != nil {
		return nil
	}
	s := &conf.Settings
	return command.AsFields(map[string]any{
		"name": s.Name, "after": command.SpanFlag{Seconds: &s.After}, "warn-after": command.SpanFlag{Seconds: &s.WarnAfter}, "leaderless-after": command.SpanFlag{Seconds: &s.LeaderlessAfter},
		"repeat": command.SpanFlag{Seconds: &s.Repeat}, "flapping": s.Flapping,
	})
}

func receiverValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	if conf, err := alert.ReadConfig(ctx, a); err == nil {
		if r, err := conf.Receiver(call.Args[0]); err == nil {
			return alertcmd.ReceiverFields(r)
		}
	}
	return nil
}

func backupValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	j, err := job.Read(ctx, a, call.Args[0])
	if err != nil {
		return nil
	}
	return command.AsFields(map[string]any{
		"public-key": j.PublicKeys, "every": command.SpanText(j.Every), "at": snapshotcmd.AtText(j.Schedule()), "time-zone": j.TimeZone, "keep": command.SpanText(j.Keep),
		"keep-daily": j.KeepDaily, "keep-weekly": j.KeepWeekly, "keep-monthly": j.KeepMonthly, "exclude": j.Exclude,
		"full-every": command.ExactSpan(j.FullEvery, "never"), "verify-every": command.ExactSpan(j.VerifyEvery, "never"), "verify-parts": j.VerifyParts,
		"grace": command.ExactSpan(j.Grace, ""), "bandwidth": command.ExactSize(j.Bandwidth, ""), "node": j.Nodes,
		"endpoint": j.Endpoint, "region": j.Region, "virtual-hosted": j.VirtualHosted, "access-key": j.AccessKey,
	})
}

// addAccessKey gives "backup set" the unchanged access key if the form has a new secret key for it.
func addAccessKey(call console.Call, flags map[string][]string) {
	if key := call.Flags["access-key"]; call.Secret != "" && key != nil {
		flags["access-key"] = key
	}
}

func maxRetentionValues(ctx context.Context, a *admin.Conn, _ console.Call) command.SettingValues {
	days, err := a.MaxRetentionDays(ctx)
	if err != nil {
		return nil
	}
	return command.SettingValues{"MAXIMUM": fmt.Sprint(days, "d")}
}

func bucketValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	b, err := a.Bucket(ctx, call.Args[0])
	if err != nil {
		return nil
	}
	retention := "none"
	if r := b.Retention; r.Years > 0 {
		retention = fmt.Sprintf("%s:%dy", r.Mode, r.Years)
	} else if r.Days > 0 {
		retention = fmt.Sprintf("%s:%dd", r.Mode, r.Days)
	}
	return command.AsFields(map[string]any{
		"versioning": b.Versioning, "object-lock": b.ObjectLock, "retention": retention, "public-read": b.PublicRead,
		"acls": b.ACLs, s3cmd.BlockFlag: s3cmd.BlockText(b.Block()), "location": b.Location,
	})
}

func proxyValues(ctx context.Context, a *admin.Conn, _ console.Call) command.SettingValues {
	networks, err := a.TrustedProxies(ctx)
	if err != nil {
		return nil
	}
	return command.SettingValues{"ADDRESS": cmp.Or(strings.Join(texts(networks), "\n"), "none")}
}

func consoleUserValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	if s, err := access.Read(ctx, a); err == nil && s.Users[call.Args[0]].Role != "" {
		return command.SettingValues{"role": string(s.Users[call.Args[0]].Role)}
	}
	return nil
}

func diskValues(l *choiceLookup) command.SettingValues {
	for _, d := range l.Status.Disks {
		if fmt.Sprint(d.ID) == l.Args[0] {
			return command.AsFields(map[string]any{"labels": d.Labels})
		}
	}
	return nil
}

func zoneValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	z, err := gatewaycmd.FindZone(ctx, a, call.Args[0])
	if err != nil {
		return nil
	}
	return command.AsFields(map[string]any{"at": texts(z.Servers), "pool": z.Pool, "policy": z.Policy, "ttl": z.TTL})
}

func encryptionAtRestValues(ctx context.Context, a *admin.Conn, _ console.Call) command.SettingValues {
	e, err := a.Encryption(ctx, nil)
	if err != nil {
		return nil
	}
	return command.SettingValues{"on|off": map[bool]string{false: "off", true: "on"}[e.Required], "PUBLIC-KEY": cmp.Or(strings.Join(e.RecoveryKeys, "\n"), "none")}
}

func exportValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	all, _, _ := admin.ReadExports(ctx, a)
	for _, e := range all {
		if to := call.Flags["to"]; e.Source() == call.Args[0] && len(to) == 1 && e.RuleFor(to[0]) != nil {
			r := e.RuleFor(to[0])
			return command.AsFields(map[string]any{
				"mount": e.Mount, "read-only": r.ReadOnly, "squash": r.Squash, "uid": r.UID, "gid": r.GID, "any-port": r.AnyPort,
				"manage-gids": r.ManageGIDs, "ino32": r.Ino32, "sec": cmp.Or(r.Sec, admin.SecSys),
				"xprtsec": strings.ReplaceAll(cmp.Or(r.Xprtsec, "none:tls:mtls"), ":", "\n"),
			})
		}
	}
	return nil
}

func principalValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	all, _ := admin.ReadPrincipals(ctx, a)
	for _, p := range all {
		if p.Name == call.Args[0] {
			return command.SettingValues{"UID:GID[,GID...]": fmt.Sprintf("%d:%s", p.UID, strings.Join(texts(append([]uint32{p.GID}, p.Groups...)), ","))}
		}
	}
	return nil
}

func imageSizeValues(i *client.ImageInfo) command.SettingValues {
	return command.SettingValues{"SIZE": command.ExactSize(i.Size, "0")}
}

func imageLimitValues(i *client.ImageInfo) command.SettingValues {
	l := i.Limits
	return command.SettingValues{"iops": countOr(l.IOPS, ""), "bandwidth": command.ExactSize(l.Bandwidth, ""), "burst": command.ExactSpan(float64(l.BurstMS)/1000, "")}
}

func imageValues(of func(*client.ImageInfo) command.SettingValues) func(*choiceLookup) command.SettingValues {
	return func(l *choiceLookup) (values command.SettingValues) {
		_ = imagecmd.WithImages(l.c.Context(), l.inv, func(c *client.Client) error { // without an answer the form has no values
			info, err := c.Image(l.c.Context(), l.Args[0])
			if err == nil {
				values = of(info)
			}
			return err
		})
		return values
	}
}

func keyValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	all, _, _ := admin.ReadS3Keys(ctx, a)
	for _, k := range all {
		if k.Name != call.Args[0] && k.AccessKey != call.Args[0] {
			continue
		}
		values := command.AsFields(map[string]any{
			"bucket": k.Buckets, "read-only": k.ReadOnly, "data-only": k.DataOnly, "from": texts(k.From), "uid": "", "gid": "",
			"create-in": k.CreateIn, "bypass-governance": k.BypassGovernance, "owner": k.Owner, "expires": keycmd.TimeOrNever(k.Expires),
		})
		if cred, asOwner := k.Cred(); !asOwner {
			values["uid"], values["gid"] = fmt.Sprint(cred.UID), fmt.Sprint(cred.GID)
		}
		return values
	}
	if k, _ := keycmd.FindClientKey(ctx, a, call.Args[0]); k != nil {
		return keycmd.KeyDetailSettings(k.Owner, k.Expires)
	}
	return nil
}

func metadataValues(l *choiceLookup) command.SettingValues {
	if m := l.Status.MetadataBackup; m != nil {
		return command.AsFields(map[string]any{"interval": command.ExactSpan(m.Interval, "0"), "keep": m.Keep})
	}
	return nil
}

func poolValues(l *choiceLookup) command.SettingValues {
	for _, p := range l.Status.Pools {
		if p.Name == l.Args[0] {
			return command.AsFields(map[string]any{
				"replicas": p.Replicas, "write-min": p.WriteMin, "domain": p.Domain, "labels": p.Labels,
				"repair-after": command.ExactSpan(p.Repair.After, ""), "repair-bandwidth": command.ExactSize(p.Repair.Limit, ""),
			})
		}
	}
	return nil
}

func tierValues(l *choiceLookup) command.SettingValues {
	t, err := admin.FindTier(l.Status, l.Args[0])
	if err != nil || t.State != admin.TierOn && t.State != admin.TierFlushing { // in other states, unchanged settings are worth saving
		return nil
	}
	return command.AsFields(map[string]any{"code": t.Code, "labels": t.Labels, "after": command.ExactSpan(t.AfterSeconds, ""), "compress": t.Compress})
}

func quotaValues(l *choiceLookup) command.SettingValues {
	volume, _, _ := strings.Cut(l.Args[0], ":")
	if l.Flags["user"] != nil || l.Flags["group"] != nil {
		return ownerQuotaValues(l, volume)
	}
	all, _ := volumecmd.ReadQuotas(l.c.Context(), l.inv, []string{volume}) // without an answer the form has no values
	for _, q := range all {
		if string(q.Path) == l.Args[0] {
			return command.SettingValues{"bytes": command.ExactSize(q.BytesLimit, ""), "inodes": countOr(q.InodesLimit, "")}
		}
	}
	return nil
}

func ownerQuotaValues(l *choiceLookup, volume string) (values command.SettingValues) {
	o := volumecmd.OwnerOptions{User: strings.Join(l.Flags["user"], ""), Group: strings.Join(l.Flags["group"], "")}
	owner, err := o.Owner(l.c)
	if err != nil || owner == nil {
		return nil
	}
	_ = volumecmd.EachVolume(l.c.Context(), l.inv, []string{volume}, func(v *client.Volume) error { // without an answer the form has no values
		all, err := v.OwnerQuotas()
		for _, q := range all {
			if q.Owner == *owner {
				values = command.SettingValues{"bytes": command.ExactSize(q.BytesLimit, "none"), "inodes": countOr(q.InodesLimit, "none")}
			}
		}
		return err
	})
	return values
}

func scrubValues(l *choiceLookup) command.SettingValues {
	if s := l.Status.Scrub; s != nil {
		return command.SettingValues{"every": command.ExactSpan(s.Every, "off"), "bandwidth": command.ExactSize(s.Bandwidth, "")}
	}
	return nil
}

func shareValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	all, _ := admin.ReadShares(ctx, a)
	if i := slices.IndexFunc(all, func(s admin.Share) bool { return s.HasName(call.Args[0]) }); i >= 0 {
		return shareFields(&all[i])
	}
	return nil
}

// shareFields turns the smb.conf parameters that flags have set back into these flags.
func shareFields(s *admin.Share) command.SettingValues {
	options := map[string]string{}
	maps.Copy(options, s.Options)
	take := func(name string, applies bool) (value string) {
		if applies {
			value = options[name]
			delete(options, name)
		}
		return value
	}
	confined := options["hosts deny"] == "ALL" && options["hosts allow"] != ""
	take("hosts deny", confined)
	fields := map[string]any{
		"path": s.Source(), "comment": s.Comment, "users": s.Users, "read-only": s.ReadOnly, "guest": s.Guest, "hidden": s.Hidden, "mode": s.Mode,
		"smb-only": s.SMBOnly, "team": s.Team,
		"to": strings.Fields(take("hosts allow", confined)), "squash": smbcmd.TakeSquash(options),
		"encrypt":      take("server smb encrypt", s.Options["server smb encrypt"] == "required") != "",
		"time-machine": take(admin.TimeMachineOption, s.TimeMachine()) != "", "time-machine-size": take(admin.TimeMachineSizeOption, true),
	}
	var others []string
	for _, name := range slices.Sorted(maps.Keys(options)) {
		others = append(others, name+"="+options[name])
	}
	fields["option"] = others
	return command.AsFields(fields)
}

// clearRemovedOptions makes "share set" remove the parameters whose lines the user has deleted.
func clearRemovedOptions(call console.Call, flags map[string][]string) {
	was := strings.FieldsFunc(call.Was["option"], func(r rune) bool { return r == '\n' })
	for _, line := range was {
		if !slices.Contains(call.Flags["option"], line) { // the command clears before it sets
			name, _, _ := strings.Cut(line, "=")
			flags["clear"] = append(slices.Clone(flags["clear"]), name)
		}
	}
	flags["option"] = slices.DeleteFunc(slices.Clone(call.Flags["option"]), func(line string) bool { return slices.Contains(was, line) })
}

func smbServerValues(ctx context.Context, a *admin.Conn, _ console.Call) command.SettingValues {
	all, err := admin.ReadSMB(ctx, a)
	if err != nil || !all.Server.Enabled {
		return nil
	}
	return command.SettingValues{"name": all.Server.Name, "workgroup": all.Server.Workgroup}
}

func scheduleValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	s, err := admin.ReadSchedule(ctx, a, call.Args[0])
	if err != nil {
		return nil
	}
	return command.SettingValues{"VOLUME:/PATH|IMAGE": s.Source(), "every": command.SpanText(s.Every), "keep": command.SpanText(s.Keep), "at": snapshotcmd.AtText(&s), "time-zone": s.TimeZone}
}

func lunValues(l *choiceLookup) command.SettingValues {
	t, err := l.targets().Find(l.Args[0])
	n, invalid := iscsicmd.LUNArg(l.Args[1])
	if err != nil || invalid != nil || t.LUN(n) == nil {
		return nil
	}
	u := t.LUN(n)
	values := command.AsFields(map[string]any{
		"read-only": u.ReadOnly, "write-through": u.WriteThrough, "offline": u.Offline, "removable": u.Removable,
		"allow": slices.Concat(u.ACL.Initiators, u.ACL.Addresses), "block-size": countOr(u.BlockSize, ""), "vendor": u.Vendor, "product": u.Product, "serial": u.Serial,
	})
	for prefix, limits := range map[string]admin.IOLimits{"": u.Limits, "initiator-": u.PerInitiator} {
		values[prefix+"iops"], values[prefix+"bandwidth"] = countOr(limits.IOPS, ""), command.ExactSize(limits.Bandwidth, "")
		values[prefix+"burst"] = command.ExactSpan(float64(limits.BurstMS)/1000, "")
	}
	return values
}

func targetValues(l *choiceLookup) command.SettingValues {
	t, err := l.targets().Find(l.Args[0])
	if err != nil {
		return nil
	}
	values := command.AsFields(map[string]any{"offline": t.Offline, "spread": t.Spread, "sessions": countOr(t.SessionsMax, ""), "redirect": ""})
	if t.Redirect != nil {
		values["redirect"] = t.Redirect.Addr
	}
	return values
}

func trashValues(l *choiceLookup) command.SettingValues {
	for _, r := range trashcmd.TrashRows(l.Status) {
		if slices.Equal(l.Args, []string{r.Volume}) || r.Volume == "" && slices.Equal(l.Flags["images"], []string{r.Pool}) {
			return command.SettingValues{"keep": command.TrashRetentionText(r.Retention)}
		}
	}
	return nil
}

func encryptionValues(ctx context.Context, a *admin.Conn, _ console.Call) command.SettingValues {
	t, err := a.Trust(ctx)
	if err != nil {
		return nil
	}
	return command.SettingValues{"on|off": map[bool]string{false: "off", true: "on"}[t.EncryptData]}
}

func volumeValues(l *choiceLookup) command.SettingValues {
	i := slices.IndexFunc(l.Status.Volumes, func(v report.VolumeStatus) bool { return v.Name == l.Args[0] })
	if i < 0 {
		return nil
	}
	v := &l.Status.Volumes[i]
	return command.AsFields(map[string]any{
		"rename": v.Name, "pool": v.Pool, "snapdir": v.Snapdir, "chunk-size": command.ExactSize(uint64(v.ChunkSize), ""), "stripe-unit": command.ExactSize(uint64(v.StripeUnit), ""), "stripe-width": v.StripeWidth,
	})
}

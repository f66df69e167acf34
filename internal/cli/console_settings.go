package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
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
		"retention": "retention=none", "location": "location=none", blockFlag: blockFlag + "=none",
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
func viaAdmin(read func(context.Context, *admin.Conn, console.Call) settingValues) func(*choiceLookup) settingValues {
	return func(l *choiceLookup) (values settingValues) {
		_ = l.g.admin(func(a *admin.Conn) error { // without an answer the form has no values
			values = read(l.c.Context(), a, l.Call)
			return nil
		})
		return values
	}
}

// asFields converts settings to text. A list gets one item on each line.
func asFields(settings map[string]any) settingValues {
	out := settingValues{}
	for name, value := range settings {
		if list, ok := value.([]string); ok {
			value = strings.Join(list, "\n")
		}
		out[name] = fmt.Sprint(value)
	}
	return out
}

func texts[T any](list []T) (out []string) {
	for _, item := range list {
		out = append(out, fmt.Sprint(item))
	}
	return out
}

// exactSize writes a size without rounding it, and 0 as zero.
func exactSize(n uint64, zero string) string {
	if n == 0 {
		return zero
	}
	units := []string{"", "KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return fmt.Sprint(n, units[0])
}

// exactSpan writes seconds, and 0 as zero.
func exactSpan[T int64 | float64](seconds T, zero string) string {
	switch {
	case seconds == 0:
		return zero
	case seconds != T(int64(seconds)):
		return time.Duration(float64(seconds) * float64(time.Second)).String()
	}
	return spanText(int64(seconds))
}

// countOr writes a number, and 0 as zero.
func countOr[T uint32 | uint64](n T, zero string) string {
	if n == 0 {
		return zero
	}
	return fmt.Sprint(n)
}

func addressValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	all, _, _ := admin.ReadAddresses(ctx, a) // see viaAdmin, also for the errors below
	want, _ := address.ParseAddr(call.Args[0])
	for _, o := range all {
		if o.Net.Addr() == want && len(call.Args) == 1 {
			return settingValues{"pool": o.Pool, "failback": map[bool]string{false: "auto", true: "never"}[o.NoFailback]}
		}
	}
	return nil
}

func alertValues(ctx context.Context, a *admin.Conn, _ console.Call) settingValues {
	conf, err := alert.ReadConfig(ctx, a)
	if err != nil {
		return nil
	}
	s := &conf.Settings
	return asFields(map[string]any{
		"name": s.Name, "after": spanFlag{to: &s.After}, "warn-after": spanFlag{to: &s.WarnAfter}, "leaderless-after": spanFlag{to: &s.LeaderlessAfter},
		"repeat": spanFlag{to: &s.Repeat}, "flapping": s.Flapping,
	})
}

func receiverValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	if conf, err := alert.ReadConfig(ctx, a); err == nil {
		if r, err := conf.Receiver(call.Args[0]); err == nil {
			return receiverFields(r)
		}
	}
	return nil
}

func backupValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	j, err := job.Read(ctx, a, call.Args[0])
	if err != nil {
		return nil
	}
	return asFields(map[string]any{
		"public-key": j.PublicKeys, "every": spanText(j.Every), "at": atText(j.Schedule()), "time-zone": j.TimeZone, "keep": spanText(j.Keep),
		"keep-daily": j.KeepDaily, "keep-weekly": j.KeepWeekly, "keep-monthly": j.KeepMonthly, "exclude": j.Exclude,
		"full-every": exactSpan(j.FullEvery, "never"), "verify-every": exactSpan(j.VerifyEvery, "never"), "verify-parts": j.VerifyParts,
		"grace": exactSpan(j.Grace, ""), "bandwidth": exactSize(j.Bandwidth, ""), "node": j.Nodes,
		"endpoint": j.Endpoint, "region": j.Region, "virtual-hosted": j.VirtualHosted, "access-key": j.AccessKey,
	})
}

// addAccessKey gives "backup set" the unchanged access key if the form has a new secret key for it.
func addAccessKey(call console.Call, flags map[string][]string) {
	if key := call.Flags["access-key"]; call.Secret != "" && key != nil {
		flags["access-key"] = key
	}
}

func maxRetentionValues(ctx context.Context, a *admin.Conn, _ console.Call) settingValues {
	days, err := a.MaxRetentionDays(ctx)
	if err != nil {
		return nil
	}
	return settingValues{"MAXIMUM": fmt.Sprint(days, "d")}
}

func bucketValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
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
	return asFields(map[string]any{
		"versioning": b.Versioning, "object-lock": b.ObjectLock, "retention": retention, "public-read": b.PublicRead,
		"acls": b.ACLs, blockFlag: blockText(b.Block()), "location": b.Location,
	})
}

func proxyValues(ctx context.Context, a *admin.Conn, _ console.Call) settingValues {
	networks, err := a.TrustedProxies(ctx)
	if err != nil {
		return nil
	}
	return settingValues{"ADDRESS": cmp.Or(strings.Join(texts(networks), "\n"), "none")}
}

func consoleUserValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	if s, err := access.Read(ctx, a); err == nil && s.Users[call.Args[0]].Role != "" {
		return settingValues{"role": string(s.Users[call.Args[0]].Role)}
	}
	return nil
}

func diskValues(l *choiceLookup) settingValues {
	for _, d := range l.Status.Disks {
		if fmt.Sprint(d.ID) == l.Args[0] {
			return asFields(map[string]any{"labels": d.Labels})
		}
	}
	return nil
}

func zoneValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	z, err := findZone(ctx, a, call.Args[0])
	if err != nil {
		return nil
	}
	return asFields(map[string]any{"at": texts(z.Servers), "pool": z.Pool, "policy": z.Policy, "ttl": z.TTL})
}

func encryptionAtRestValues(ctx context.Context, a *admin.Conn, _ console.Call) settingValues {
	e, err := a.Encryption(ctx, nil)
	if err != nil {
		return nil
	}
	return settingValues{"on|off": map[bool]string{false: "off", true: "on"}[e.Required], "PUBLIC-KEY": cmp.Or(strings.Join(e.RecoveryKeys, "\n"), "none")}
}

func exportValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	all, _, _ := admin.ReadExports(ctx, a)
	for _, e := range all {
		if to := call.Flags["to"]; e.Source() == call.Args[0] && len(to) == 1 && e.RuleFor(to[0]) != nil {
			r := e.RuleFor(to[0])
			return asFields(map[string]any{
				"mount": e.Mount, "read-only": r.ReadOnly, "squash": r.Squash, "uid": r.UID, "gid": r.GID, "any-port": r.AnyPort,
				"manage-gids": r.ManageGIDs, "ino32": r.Ino32, "sec": cmp.Or(r.Sec, admin.SecSys),
				"xprtsec": strings.ReplaceAll(cmp.Or(r.Xprtsec, "none:tls:mtls"), ":", "\n"),
			})
		}
	}
	return nil
}

func principalValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	all, _ := admin.ReadPrincipals(ctx, a)
	for _, p := range all {
		if p.Name == call.Args[0] {
			return settingValues{"UID:GID[,GID...]": fmt.Sprintf("%d:%s", p.UID, strings.Join(texts(append([]uint32{p.GID}, p.Groups...)), ","))}
		}
	}
	return nil
}

func imageSizeValues(i *client.ImageInfo) settingValues {
	return settingValues{"SIZE": exactSize(i.Size, "0")}
}

func imageLimitValues(i *client.ImageInfo) settingValues {
	l := i.Limits
	return settingValues{"iops": countOr(l.IOPS, ""), "bandwidth": exactSize(l.Bandwidth, ""), "burst": exactSpan(float64(l.BurstMS)/1000, "")}
}

func imageValues(of func(*client.ImageInfo) settingValues) func(*choiceLookup) settingValues {
	return func(l *choiceLookup) (values settingValues) {
		_ = l.g.images(l.c.Context(), func(c *client.Client) error { // without an answer the form has no values
			info, err := c.Image(l.c.Context(), l.Args[0])
			if err == nil {
				values = of(info)
			}
			return err
		})
		return values
	}
}

func keyValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	all, _, _ := admin.ReadS3Keys(ctx, a)
	for _, k := range all {
		if k.Name != call.Args[0] && k.AccessKey != call.Args[0] {
			continue
		}
		values := asFields(map[string]any{
			"bucket": k.Buckets, "read-only": k.ReadOnly, "data-only": k.DataOnly, "from": texts(k.From), "uid": "", "gid": "",
			"create-in": k.CreateIn, "bypass-governance": k.BypassGovernance, "owner": k.Owner, "expires": timeOrNever(k.Expires),
		})
		if cred, asOwner := k.Cred(); !asOwner {
			values["uid"], values["gid"] = fmt.Sprint(cred.UID), fmt.Sprint(cred.GID)
		}
		return values
	}
	if k, _ := findClientKey(ctx, a, call.Args[0]); k != nil {
		return keyDetailSettings(k.Owner, k.Expires)
	}
	return nil
}

func metadataValues(l *choiceLookup) settingValues {
	if m := l.Status.MetadataBackup; m != nil {
		return asFields(map[string]any{"interval": exactSpan(m.Interval, "0"), "keep": m.Keep})
	}
	return nil
}

func poolValues(l *choiceLookup) settingValues {
	for _, p := range l.Status.Pools {
		if p.Name == l.Args[0] {
			return asFields(map[string]any{
				"replicas": p.Replicas, "write-min": p.WriteMin, "domain": p.Domain, "labels": p.Labels,
				"repair-after": exactSpan(p.Repair.After, ""), "repair-bandwidth": exactSize(p.Repair.Limit, ""),
			})
		}
	}
	return nil
}

func tierValues(l *choiceLookup) settingValues {
	t, err := admin.FindTier(l.Status, l.Args[0])
	if err != nil || t.State != admin.TierOn && t.State != admin.TierFlushing { // in other states, unchanged settings are worth saving
		return nil
	}
	return asFields(map[string]any{"code": t.Code, "labels": t.Labels, "after": exactSpan(t.AfterSeconds, ""), "compress": t.Compress})
}

func quotaValues(l *choiceLookup) settingValues {
	volume, _, _ := strings.Cut(l.Args[0], ":")
	if l.Flags["user"] != nil || l.Flags["group"] != nil {
		return ownerQuotaValues(l, volume)
	}
	all, _ := l.g.quotas(l.c.Context(), []string{volume}) // without an answer the form has no values
	for _, q := range all {
		if string(q.Path) == l.Args[0] {
			return settingValues{"bytes": exactSize(q.BytesLimit, ""), "inodes": countOr(q.InodesLimit, "")}
		}
	}
	return nil
}

func ownerQuotaValues(l *choiceLookup, volume string) (values settingValues) {
	o := ownerOptions{user: strings.Join(l.Flags["user"], ""), group: strings.Join(l.Flags["group"], "")}
	owner, err := o.owner(l.c)
	if err != nil || owner == nil {
		return nil
	}
	_ = l.g.eachVolume(l.c.Context(), []string{volume}, func(v *client.Volume) error { // without an answer the form has no values
		all, err := v.OwnerQuotas()
		for _, q := range all {
			if q.Owner == *owner {
				values = settingValues{"bytes": exactSize(q.BytesLimit, "none"), "inodes": countOr(q.InodesLimit, "none")}
			}
		}
		return err
	})
	return values
}

func scrubValues(l *choiceLookup) settingValues {
	if s := l.Status.Scrub; s != nil {
		return settingValues{"every": exactSpan(s.Every, "off"), "bandwidth": exactSize(s.Bandwidth, "")}
	}
	return nil
}

func shareValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	all, _ := admin.ReadShares(ctx, a)
	if i := slices.IndexFunc(all, func(s admin.Share) bool { return s.HasName(call.Args[0]) }); i >= 0 {
		return shareFields(&all[i])
	}
	return nil
}

// shareFields turns the smb.conf parameters that flags have set back into these flags.
func shareFields(s *admin.Share) settingValues {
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
		"to": strings.Fields(take("hosts allow", confined)), "squash": takeSquash(options),
		"encrypt":      take("server smb encrypt", s.Options["server smb encrypt"] == "required") != "",
		"time-machine": take(admin.TimeMachineOption, s.TimeMachine()) != "", "time-machine-size": take(admin.TimeMachineSizeOption, true),
	}
	var others []string
	for _, name := range slices.Sorted(maps.Keys(options)) {
		others = append(others, name+"="+options[name])
	}
	fields["option"] = others
	return asFields(fields)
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

func smbServerValues(ctx context.Context, a *admin.Conn, _ console.Call) settingValues {
	all, err := admin.ReadSMB(ctx, a)
	if err != nil || !all.Server.Enabled {
		return nil
	}
	return settingValues{"name": all.Server.Name, "workgroup": all.Server.Workgroup}
}

func scheduleValues(ctx context.Context, a *admin.Conn, call console.Call) settingValues {
	s, err := admin.ReadSchedule(ctx, a, call.Args[0])
	if err != nil {
		return nil
	}
	return settingValues{"VOLUME:/PATH|IMAGE": s.Source(), "every": spanText(s.Every), "keep": spanText(s.Keep), "at": atText(&s), "time-zone": s.TimeZone}
}

func lunValues(l *choiceLookup) settingValues {
	t, err := l.targets().Find(l.Args[0])
	n, invalid := lunArg(l.Args[1])
	if err != nil || invalid != nil || t.LUN(n) == nil {
		return nil
	}
	u := t.LUN(n)
	values := asFields(map[string]any{
		"read-only": u.ReadOnly, "write-through": u.WriteThrough, "offline": u.Offline, "removable": u.Removable,
		"allow": slices.Concat(u.ACL.Initiators, u.ACL.Addresses), "block-size": countOr(u.BlockSize, ""), "vendor": u.Vendor, "product": u.Product, "serial": u.Serial,
	})
	for prefix, limits := range map[string]admin.IOLimits{"": u.Limits, "initiator-": u.PerInitiator} {
		values[prefix+"iops"], values[prefix+"bandwidth"] = countOr(limits.IOPS, ""), exactSize(limits.Bandwidth, "")
		values[prefix+"burst"] = exactSpan(float64(limits.BurstMS)/1000, "")
	}
	return values
}

func targetValues(l *choiceLookup) settingValues {
	t, err := l.targets().Find(l.Args[0])
	if err != nil {
		return nil
	}
	values := asFields(map[string]any{"offline": t.Offline, "spread": t.Spread, "sessions": countOr(t.SessionsMax, ""), "redirect": ""})
	if t.Redirect != nil {
		values["redirect"] = t.Redirect.Addr
	}
	return values
}

func trashValues(l *choiceLookup) settingValues {
	for _, r := range trashRows(l.Status) {
		if slices.Equal(l.Args, []string{r.Volume}) || r.Volume == "" && slices.Equal(l.Flags["images"], []string{r.Pool}) {
			return settingValues{"keep": trashRetentionText(r.Retention)}
		}
	}
	return nil
}

func encryptionValues(ctx context.Context, a *admin.Conn, _ console.Call) settingValues {
	t, err := a.Trust(ctx)
	if err != nil {
		return nil
	}
	return settingValues{"on|off": map[bool]string{false: "off", true: "on"}[t.EncryptData]}
}

func volumeValues(l *choiceLookup) settingValues {
	i := slices.IndexFunc(l.Status.Volumes, func(v ashlar.VolumeStatus) bool { return v.Name == l.Args[0] })
	if i < 0 {
		return nil
	}
	v := &l.Status.Volumes[i]
	return asFields(map[string]any{
		"rename": v.Name, "pool": v.Pool, "snapdir": v.Snapdir, "chunk-size": exactSize(uint64(v.ChunkSize), ""), "stripe-unit": exactSize(uint64(v.StripeUnit), ""), "stripe-width": v.StripeWidth,
	})
}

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
	"github.com/ashlarfs/ashlar/internal/cli/smbcmd"
	"github.com/ashlarfs/ashlar/internal/cli/snapshotcmd"
	"github.com/ashlarfs/ashlar/internal/cli/trashcmd"
	"github.com/ashlarfs/ashlar/internal/cli/volumecmd"
	"github.com/ashlarfs/ashlar/internal/gateway/address"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/report"
)

// editors has the commands whose forms open with the current values.
var editors = map[string]editor{
	"address set": {current: viaAdmin(addressValues), names: 1},
	"alert edit":  {current: viaAdmin(receiverValues), names: 1, hasKinds: true},
	"alert set":   {current: viaAdmin(alertValues)},
	"backup set": {
		current: viaAdmin(backupValues), names: 1, together: []string{"verify-every", "verify-parts"}, adjust: addAccessKey,
	},
	"bucket proxy set":        {current: viaAdmin(proxyValues), replaces: true},
	"bucket retention set":    {current: viaAdmin(maxRetentionValues), replaces: true},
	"bucket set":              {current: viaAdmin(bucketValues), names: 1, emptied: map[string]string{"location": "location=none"}},
	"console user set":        {current: viaAdmin(consoleUserValues), names: 1},
	"disk set":                {current: diskValues, names: 1},
	"dns set":                 {current: viaAdmin(zoneValues), names: 1},
	"encryption recovery-key": {current: viaAdmin(encryptionAtRestValues), replaces: true},
	"encryption require":      {current: viaAdmin(encryptionAtRestValues), replaces: true},
	"export principal set":    {current: viaAdmin(principalValues), names: 1, replaces: true},
	"export set":              {current: viaAdmin(exportValues), names: 1, selects: "to"},
	"image limit":             {current: imageValues(func(i *client.ImageInfo) command.SettingValues { return schema.IOLimits.Texts(&i.Limits) }), names: 1},
	"image resize":            {current: imageValues(imageSizeValues), names: 1, replaces: true},
	"key set": {
		current: viaAdmin(keyValues), names: 1, together: []string{"uid", "gid"},
		emptied: map[string]string{"bucket": "clear=bucket", "from": "clear=from", "uid": "clear=uid", "gid": "clear=uid", "create-in": "clear=create-in", "owner": "clear=owner"},
	},
	"metadata set": {current: metadataValues},
	"pool set":     {current: poolValues, names: 1},
	"quota set":    {current: quotaValues, names: 1, selects: "user group"},
	"scrub set":    {current: scrubValues},
	"share set": {
		current: viaAdmin(shareValues), names: 1, adjust: clearRemovedOptions,
		emptied: map[string]string{"users": "clear=users", "time-machine-size": "clear=" + admin.TimeMachineSizeOption, "option": "option="},
	},
	"smb enable":            {current: viaAdmin(smbServerValues), replaces: true},
	"snapshot schedule add": {current: viaAdmin(scheduleValues), names: 1, replaces: true},
	"target lun set":        {current: lunValues, names: 2, emptied: map[string]string{"allow": "allow=ALL"}},
	"target set":            {current: targetValues, names: 1},
	"tier set":              {current: tierValues, names: 1},
	"trash set":             {current: trashValues, selects: "images"},
	"trust encrypt":         {current: viaAdmin(encryptionValues), replaces: true},
	"volume set":            {current: volumeValues, names: 1},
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

// merged adds other values to the first.
func merged(values command.SettingValues, others ...command.SettingValues) command.SettingValues {
	for _, o := range others {
		maps.Copy(values, o)
	}
	return values
}

func texts[T any](list []T) (out []string) {
	for _, item := range list {
		out = append(out, fmt.Sprint(item))
	}
	return out
}

func addressValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	all, _, _ := admin.ReadAddresses(ctx, a) // see viaAdmin, also for the errors below
	want, _ := address.ParseAddr(call.Args[0])
	for _, o := range all {
		if o.Net.Addr() == want && len(call.Args) == 1 {
			return schema.Addresses.Texts(&o)
		}
	}
	return nil
}

func alertValues(ctx context.Context, a *admin.Conn, _ console.Call) command.SettingValues {
	conf, err := alert.ReadConfig(ctx, a)
	if err != nil {
		return nil
	}
	return schema.Alerts.Texts(&conf.Settings)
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
	return schema.Jobs.Texts(&schema.Job{Settings: j.Settings, At: snapshotcmd.AtText(j.Schedule())})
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
	return schema.Buckets.Texts(b)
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
		return schema.ConsoleUsers.Texts(&schema.ConsoleUser{User: s.Users[call.Args[0]]})
	}
	return nil
}

func diskValues(l *choiceLookup) command.SettingValues {
	for _, d := range l.Status.Disks {
		if fmt.Sprint(d.ID) == l.Args[0] {
			return schema.Disks.Texts(&schema.Disk{Labels: d.Labels})
		}
	}
	return nil
}

func zoneValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	z, err := gatewaycmd.FindZone(ctx, a, call.Args[0])
	if err != nil {
		return nil
	}
	return schema.Zones.Texts(z)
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
			return merged(schema.Exports.Texts(&e), schema.ExportRules.Texts(e.RuleFor(to[0])))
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
		if k.Name == call.Args[0] || k.AccessKey == call.Args[0] {
			return schema.S3Keys.Texts(&schema.S3Key{S3Key: k})
		}
	}
	if k, _ := keycmd.FindClientKey(ctx, a, call.Args[0]); k != nil {
		return keycmd.KeyDetailSettings(k.Owner, k.Expires)
	}
	return nil
}

func metadataValues(l *choiceLookup) command.SettingValues {
	if m := l.Status.MetadataBackup; m != nil {
		return schema.MetadataBackups.Texts(new(schema.MetadataBackupOf(m)))
	}
	return nil
}

func poolValues(l *choiceLookup) command.SettingValues {
	for _, p := range l.Status.Pools {
		if p.Name == l.Args[0] {
			return schema.Pools.Texts(new(schema.PoolOf(&p)))
		}
	}
	return nil
}

func tierValues(l *choiceLookup) command.SettingValues {
	t, err := admin.FindTier(l.Status, l.Args[0])
	if err != nil || t.State != admin.TierOn && t.State != admin.TierFlushing { // in other states, unchanged settings are worth saving
		return nil
	}
	return schema.Tiers.Texts(new(schema.TierOf(t)))
}

func quotaValues(l *choiceLookup) command.SettingValues {
	volume, _, _ := strings.Cut(l.Args[0], ":")
	if l.Flags["user"] != nil || l.Flags["group"] != nil {
		return ownerQuotaValues(l, volume)
	}
	all, _ := volumecmd.ReadQuotas(l.c.Context(), l.inv, []string{volume}) // without an answer the form has no values
	for _, q := range all {
		if string(q.Path) == l.Args[0] {
			values := schema.Quotas.Texts(&schema.Quota{Bytes: q.BytesLimit, Inodes: q.InodesLimit})
			for flag, text := range values { // if the user then names an owner, "none" would override that owner's default
				values[flag] = strings.TrimSuffix(text, "none")
			}
			return values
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
				values = schema.Quotas.Texts(&schema.Quota{Bytes: q.BytesLimit, Inodes: q.InodesLimit})
			}
		}
		return err
	})
	return values
}

func scrubValues(l *choiceLookup) command.SettingValues {
	if s := l.Status.Scrub; s != nil {
		return schema.Scrubs.Texts(&schema.Scrub{Every: schema.FromSeconds(s.Every), Bandwidth: s.Bandwidth})
	}
	return nil
}

func shareValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	all, _ := admin.ReadShares(ctx, a)
	if s := smbcmd.FindShare(all, call.Args[0]); s != nil {
		return shareFields(s)
	}
	return nil
}

func shareFields(s *admin.Share) command.SettingValues {
	return merged(command.SettingValues{"path": s.Source()}, schema.Shares.Texts(s), schema.ShareParameters.Texts(schema.ParametersOf(s)))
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
	return schema.SMBServers.Texts(&schema.SMB{SMBServer: all.Server})
}

func scheduleValues(ctx context.Context, a *admin.Conn, call console.Call) command.SettingValues {
	s, err := admin.ReadSchedule(ctx, a, call.Args[0])
	if err != nil {
		return nil
	}
	return merged(command.SettingValues{"VOLUME:/PATH|IMAGE": s.Source()}, schema.Schedules.Texts(&schema.Schedule{Schedule: s, At: snapshotcmd.AtText(&s)}))
}

func lunValues(l *choiceLookup) command.SettingValues {
	t, err := l.targets().Find(l.Args[0])
	n, invalid := iscsicmd.LUNArg(l.Args[1])
	if err != nil || invalid != nil || t.LUN(n) == nil {
		return nil
	}
	return schema.LUNs.Texts(t.LUN(n))
}

func targetValues(l *choiceLookup) command.SettingValues {
	t, err := l.targets().Find(l.Args[0])
	if err != nil {
		return nil
	}
	return schema.Targets.Texts(t)
}

func trashValues(l *choiceLookup) command.SettingValues {
	for _, r := range trashcmd.TrashRows(l.Status) {
		if slices.Equal(l.Args, []string{r.Volume}) || r.Volume == "" && slices.Equal(l.Flags["images"], []string{r.Pool}) {
			return schema.Trashes.Texts(&schema.Trash{Keep: schema.FromSeconds(r.Retention)})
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
	return merged(command.SettingValues{"rename": l.Args[0]}, schema.Volumes.Texts(new(schema.VolumeOf(&l.Status.Volumes[i]))))
}

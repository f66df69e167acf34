package forms

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/cli/alertcmd"
	"github.com/ashlarfs/ashlar/internal/cli/backupcmd"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/consolecmd"
	"github.com/ashlarfs/ashlar/internal/cli/gatewaycmd"
	"github.com/ashlarfs/ashlar/internal/cli/imagecmd"
	"github.com/ashlarfs/ashlar/internal/cli/iscsicmd"
	"github.com/ashlarfs/ashlar/internal/cli/keycmd"
	"github.com/ashlarfs/ashlar/internal/cli/nfscmd"
	"github.com/ashlarfs/ashlar/internal/cli/poolcmd"
	"github.com/ashlarfs/ashlar/internal/cli/s3cmd"
	"github.com/ashlarfs/ashlar/internal/cli/smbcmd"
	"github.com/ashlarfs/ashlar/internal/cli/snapshotcmd"
	"github.com/ashlarfs/ashlar/internal/cli/statuscmd"
	"github.com/ashlarfs/ashlar/internal/cli/volumecmd"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/health"
	"github.com/ashlarfs/ashlar/report"
)

// choiceLookup finds the known values of the fields of one form.
type choiceLookup struct {
	console.Call // has the status, the gateways and the first argument
	inv          *command.Invocation
	c            *cobra.Command
}

// choiceSource returns the known values of a field. It returns none if the cluster does not respond.
type choiceSource func(*choiceLookup) console.Offer

// sourcesByName has the sources for the names that mean the same in nearly all commands. The names of
// arguments are in capitals.
var sourcesByName = map[string]choiceSource{
	"NODE": nodeChoices, "DISK": diskChoices, "POOL": poolChoices, "VOLUME": volumeChoices, "GATEWAY": gatewayChoices,
	"IMAGE": imageChoices, "IMAGE@NAME": snapshotChoices, "IMAGE[@SNAPSHOT]": either(imageChoices, snapshotChoices),
	"TARGET": completed(iscsicmd.CompleteTargets), "LUN": lunChoices, "LOSS": lossChoices, "SOURCE": mediumChoices,
	"ADDRESS": addressChoices, "PRINCIPAL": completed(nfscmd.CompletePrincipals), "CLIENT": orOther(completed(nfscmd.CompleteExportClients)),
	"PATH": pathChoices, "VOLUME:/PATH": pathChoices, "VOLUME:/COPY": pathChoices, "VOLUME:/PATH|IMAGE": either(pathChoices, imageChoices),
	"NODE|KIND|all": alertChoices(alertcmd.Silenceable), "NAME|ID": completed(keycmd.CompleteKeys),

	"pool": poolChoices, "volume": volumeChoices, "labels": labelChoices, "replicas": replicaChoices, "write-min": replicaChoices,
}

// sourcesByCommand overrides sourcesByName. A key is a command or its first words, and a field. A nil
// source means that the field takes a new or arbitrary value.
var sourcesByCommand = map[string]choiceSource{
	"address pool": orOther(addressPoolChoices), "address home": gatewayChoices,

	"dns at": addressChoices, "dns pool": addressPoolChoices,
	"dns remove NAME": completed(gatewaycmd.CompleteZones), "dns set NAME": completed(gatewaycmd.CompleteZones),

	"alert add mail ADDRESS": nil,
	"alert edit NAME":        alertChoices(alertcmd.ReceiverNames), "alert remove NAME": alertChoices(alertcmd.ReceiverNames), "alert test NAME": alertChoices(alertcmd.ReceiverNames),

	"backup BACKUP": orOther(backupChoices), "backup JOB": completed(backupcmd.CompleteBackupJobs), "backup node": nodeChoices,
	"backup VOLUME:|IMAGE": either(fixedChoices(job.SiteSource), either(pathChoices, imageChoices)), "backup source": orOther(imageChoices),

	"bucket proxy ADDRESS": nil, "bucket NAME": bucketChoices, "bucket create NAME": nil,

	"console logout NAME": orOther(consoleUserChoices), "console user NAME": consoleUserChoices, "console user add NAME": nil,

	"events kind": fixedChoices(admin.EventKinds()...),

	"export remove PATH": completed(nfscmd.CompleteExports), "export principal add PRINCIPAL": nil,
	"export set PATH": completed(nfscmd.CompleteExports),

	"fs rm VOLUME:/PATH": nil,

	"image create IMAGE": nil,

	"key images": poolChoices, "key bucket": orOther(bucketChoices), "key create-in": pathChoices, "key clear": fixedChoices(keycmd.KeyClearNames...),

	"node add NAME": orOther(nodeChoices), "node remove role": fixedChoices("master", "chunkserver", "gateway"),

	"pool create POOL": nil, "volume create VOLUME": nil,

	"quota PATH": either(completed(volumecmd.CompleteQuotas), pathChoices),

	"share add NAME": nil, "share NAME": smbChoices(smbcmd.ShareNames), "smb user remove NAME": smbChoices(smbcmd.UserNames),
	"smb user set NAME":        smbChoices(smbcmd.UserNames),
	"smb privilege grant NAME": orOther(smbChoices(smbcmd.UserNames)), "smb privilege revoke NAME": smbChoices(smbcmd.GrantNames),
	"smb privilege PRIVILEGE": fixedChoices(admin.SMBPrivileges()...),

	"snapshot VOLUME@NAME": volumeSnapshotChoices, "snapshot create VOLUME[@NAME]": orOther(volumeChoices), "snapshot restore PATH": nil,
	"snapshot schedule NAME": completed(snapshotcmd.CompleteSchedules), "snapshot schedule add NAME": nil,

	"target account NAME": accountChoices, "target account add NAME": nil, "target create lun": mediumChoices,
	"target session close SESSION": sessionChoices,

	"trash VOLUME:/PATH": nil, "trash volume": nil, "trash set images": poolChoices,

	"usage by": fixedChoices(statuscmd.UsageViews...),

	"why NAME": whyChoices, "why if-lost": orOther(either(nodeChoices, diskChoices)),
}

// sourceOf returns the source for a field of a command, or nil.
func sourceOf(command string, f console.Field) choiceSource {
	if f.Switch || f.File || f.Choices != nil {
		return nil
	}
	for prefix := strings.Fields(command); len(prefix) > 0; prefix = prefix[:len(prefix)-1] {
		if s, ok := sourcesByCommand[strings.Join(prefix, " ")+" "+f.Name]; ok {
			return s
		}
	}
	return sourcesByName[f.Name]
}

// Offers returns the known values for each field of a command's form.
func (cc Commands) Offers(ctx context.Context, call console.Call) map[string]console.Offer {
	l := &choiceLookup{Call: call, inv: newInvocation(cc.n, call, &console.Output{}), c: &cobra.Command{}}
	l.c.SetContext(ctx)
	command, out := cc.offered()[call.Name], map[string]console.Offer{}
	for _, f := range slices.Concat(command.Args, command.Flags) {
		if s := sourceOf(call.Name, f); s != nil {
			out[f.Name] = s(l)
		}
	}
	return out
}

func offerOf(values []string) (o console.Offer) {
	for _, v := range values {
		o.Choices = append(o.Choices, console.Choice{Value: v})
	}
	return o
}

// fixedChoices is a source of fixed values.
func fixedChoices(values ...string) choiceSource {
	return func(*choiceLookup) console.Offer { return offerOf(values) }
}

// completed is a source that has the values of a shell completion.
func completed(complete func(*command.Invocation) cobra.CompletionFunc) choiceSource {
	return func(l *choiceLookup) console.Offer {
		values, _ := complete(l.inv)(l.c, nil, "")
		return offerOf(values)
	}
}

// backupChoices has the backups of the job that the first argument names.
func backupChoices(l *choiceLookup) console.Offer {
	if len(l.Args) == 0 {
		return console.Offer{}
	}
	ids, _ := backupcmd.CompleteBackups(l.inv)(l.c, l.Args[:1], "")
	return offerOf(ids)
}

// orOther allows other values besides those of a source.
func orOther(s choiceSource) choiceSource {
	return func(l *choiceLookup) console.Offer { return console.Offer{Choices: s(l).Choices, Open: true} }
}

// either is a source of the values of two others.
func either(a, b choiceSource) choiceSource {
	return func(l *choiceLookup) console.Offer {
		x, y := a(l), b(l)
		return console.Offer{Choices: slices.Concat(x.Choices, y.Choices), Open: x.Open || y.Open}
	}
}

// Sources that several fields use.
var (
	imageChoices       = completed(imagecmd.CompleteImages)
	mediumChoices      = orOther(either(imageChoices, snapshotChoices))
	addressChoices     = completed(gatewaycmd.CompleteAddresses)
	addressPoolChoices = completed(gatewaycmd.CompleteAddressPools)
	bucketChoices      = completed(s3cmd.CompleteBuckets)
	consoleUserChoices = completed(consolecmd.CompleteUsers)
)

func snapshotChoices(l *choiceLookup) console.Offer {
	values, _ := imagecmd.CompleteSnapshots(l.inv, 1)(l.c, nil, "")
	return offerOf(values)
}

// volumeSnapshotChoices opens a session only if a volume has snapshots.
func volumeSnapshotChoices(l *choiceLookup) console.Offer {
	if !slices.ContainsFunc(l.Status.Volumes, func(v report.VolumeStatus) bool { return v.Snapshots > 0 }) {
		return console.Offer{Open: true}
	}
	return orOther(completed(snapshotcmd.CompleteVolumeSnapshots))(l)
}

func alertChoices(list func(context.Context, *admin.Conn) ([]string, error)) choiceSource {
	return func(l *choiceLookup) console.Offer {
		values, _ := alertcmd.CompleteAlerts(l.inv, list)(l.c, nil, "")
		return offerOf(values)
	}
}

func smbChoices(names func(*admin.SMB) []string) choiceSource {
	return func(l *choiceLookup) console.Offer {
		values, _ := smbcmd.Complete(l.inv, names)(l.c, nil, "")
		return offerOf(values)
	}
}

func nodeChoices(l *choiceLookup) (o console.Offer) {
	for _, n := range admin.NodesOf(l.Status, l.Gateways) {
		c := console.Choice{Value: n.Name}
		if d, down := health.Downtime(l.Status, n.Name); down {
			c.Note = fmt.Sprint("down for ", d.Round(time.Second))
		}
		o.Choices = append(o.Choices, c)
	}
	return o
}

func gatewayChoices(l *choiceLookup) (o console.Offer) {
	for _, g := range l.Gateways {
		o.Choices = append(o.Choices, console.Choice{Value: g.Name, Note: g.State()})
	}
	return o
}

func diskChoices(l *choiceLookup) (o console.Offer) {
	for _, d := range l.Status.Disks {
		note := fmt.Sprintf("%s on %s, %s", d.Path, d.Node, d.State)
		if len(d.Drives) == 1 {
			note += ", " + cmp.Or(d.Drives[0].Serial, d.Drives[0].Device)
		}
		o.Choices = append(o.Choices, console.Choice{Value: fmt.Sprint(d.ID), Note: note})
	}
	return o
}

func poolChoices(l *choiceLookup) console.Offer { return offerOf(poolcmd.PoolNames(l.Status)) }

func volumeChoices(l *choiceLookup) (o console.Offer) {
	for _, v := range l.Status.Volumes {
		o.Choices = append(o.Choices, console.Choice{Value: v.Name})
	}
	return o
}

// pathChoices offers the root directories of the volumes.
func pathChoices(l *choiceLookup) console.Offer {
	o := orOther(volumeChoices)(l)
	for i := range o.Choices {
		o.Choices[i].Value += ":/"
	}
	return o
}

func labelChoices(l *choiceLookup) console.Offer {
	var labels []string
	for _, d := range l.Status.Disks {
		labels = append(labels, d.Labels...)
	}
	slices.Sort(labels)
	return orOther(fixedChoices(slices.Compact(labels)...))(l)
}

func replicaChoices(*choiceLookup) (o console.Offer) {
	for n := 1; n <= ashlar.ReplicasMax; n++ {
		o.Choices = append(o.Choices, console.Choice{Value: fmt.Sprint(n)})
	}
	return o
}

func whyChoices(l *choiceLookup) console.Offer {
	switch strings.Join(l.Args, "") {
	case "image":
		return orOther(imageChoices)(l)
	case "pg":
		return console.Offer{}
	}
	return orOther(either(nodeChoices, diskChoices))(l)
}

// targets returns the iSCSI configuration. It is empty if the cluster does not respond.
func (l *choiceLookup) targets() *admin.Targets {
	all := &admin.Targets{}
	_ = iscsicmd.OnTargets(l.c.Context(), l.inv, func(ctx context.Context, c iscsicmd.Targets) error {
		read, err := c.Read(ctx)
		if err == nil {
			all = read
		}
		return err
	})
	return all
}

func accountChoices(l *choiceLookup) (o console.Offer) {
	for _, a := range l.targets().Accounts {
		o.Choices = append(o.Choices, console.Choice{Value: a.Name})
	}
	return o
}

// lunChoices offers the LUNs of the target in the first argument. The user can still change that argument.
func lunChoices(l *choiceLookup) console.Offer {
	o := console.Offer{Open: true}
	if t, err := l.targets().Find(strings.Join(l.Args, "")); err == nil {
		for _, lun := range t.LUNs {
			o.Choices = append(o.Choices, console.Choice{Value: fmt.Sprint(lun.Number), Note: lun.Source})
		}
	}
	return o
}

func sessionChoices(l *choiceLookup) (o console.Offer) {
	for _, g := range l.Gateways {
		for _, s := range g.Sessions {
			o.Choices = append(o.Choices, console.Choice{Value: fmt.Sprint(s.ID), Note: s.Initiator + " at " + s.Target})
		}
	}
	o.Open = true
	return o
}

func lossChoices(l *choiceLookup) (o console.Offer) {
	_ = l.inv.Admin(func(a *admin.Conn) error { // without an answer there is nothing to offer
		losses, err := a.Losses(l.c.Context())
		for _, loss := range losses {
			o.Choices = append(o.Choices, console.Choice{Value: fmt.Sprint(loss.ID), Note: loss.Time.Local().Format(time.DateTime)})
		}
		return err
	})
	return o
}

// Package siterestore restores a site backup into a new cluster.
//
// The steps are: the pools and empty volumes, the data of each volume and image with its buckets, the
// services, and last the schedules and backup jobs. The cluster records each completed step, so a restore
// can be repeated. Clients get access only after the data, and jobs start only on a complete site.
package siterestore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/job"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/siteconfig"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// Options configure a restore.
type Options struct {
	// Repository has the backups of the site job.
	Repository *repository.Repository
	Identities repository.Identities
	// ID selects a backup. The default is the backup of an unfinished restore, or else the newest.
	ID string
	// FitPools allows pools with fewer replicas or other disks than before.
	FitPools bool
	// Nodes replace the nodes of a backup job if the cluster has none of them.
	Nodes []string
	// KeyDir is as in [siteconfig.Options].
	KeyDir string
	// NoJobs omits the snapshot schedules and backup jobs.
	NoJobs bool
	// AcceptLoss completes the restore although data or configuration is missing.
	AcceptLoss bool
}

// Plan describes a restore that has not changed anything yet.
type Plan struct {
	Backup  string              `json:"backup"`
	Taken   time.Time           `json:"taken"`
	Members []repository.Member `json:"members"`
	// Notes describe how the restored site will differ from the original.
	Notes []string `json:"notes,omitempty"`
	// ClientSteps are the notes that ask for a change on clients.
	ClientSteps []string `json:"-"`
	// Resumes is set if an earlier command has begun the restore.
	Resumes bool `json:"resumes,omitempty"`

	c       *client.Client
	options Options
	record  siteRecord
	config  *siteconfig.File
}

// NewPlan reads a site backup, and checks that the cluster can take it.
func NewPlan(ctx context.Context, c *client.Client, o Options) (*Plan, error) {
	p := &Plan{c: c, options: o}
	if err := readRecord(ctx, c, siteDocument, &p.record); err != nil {
		return nil, err
	}
	id := o.ID
	if p.Resumes = p.record.Backup != ""; p.Resumes {
		if id != "" && id != p.record.Backup {
			return nil, refusal(ashlar.Conflict, "the cluster has begun to restore backup "+p.record.Backup, "omit --backup, or install a new cluster")
		}
		id = p.record.Backup
	}
	b, err := o.Repository.Site(ctx, id)
	if err != nil {
		return nil, err
	}
	if b.Source == job.SiteIdentity(c) {
		return nil, refusal(ashlar.Conflict, "this cluster has made the backup",
			"choose a backup of the lost cluster with --backup, or restore one volume or image with `ashlar backup restore --source`")
	}
	p.Backup, p.Taken, p.Members = b.ID, b.Snapshot.Created, b.Members
	if err := p.readConfig(ctx, b); err != nil {
		return nil, err
	}
	if !p.Resumes {
		if err := checkClusterIsNew(ctx, c); err != nil {
			return nil, err
		}
	}
	contents, patterns := job.Contents{}, p.config.Exclusions(o.Repository.Job())
	for _, m := range p.Members {
		switch contents[m.Name] = patterns; {
		case m.Backup == "":
			p.notef("%s and the items on it are lost, because its first backup was not complete", m.Name)
		case m.Stale:
			contents[m.Name] = nil // the earlier backup may have had other patterns
			p.notef("%s is from %s, because its later backup failed", m.Name, m.Taken.Local().Format(time.DateTime))
		}
		p.checkMember(ctx, m)
	}
	p.Notes = append(p.Notes, p.config.RestrictToBackup(contents)...)
	p.ClientSteps = p.config.ClientNotes()
	p.Notes = append(p.Notes, p.ClientSteps...)
	return p, p.fit(ctx)
}

// checkMember notes the damage that the store's listing shows.
func (p *Plan) checkMember(ctx context.Context, m repository.Member) {
	if m.Backup == "" {
		return
	}
	switch missing, err := p.options.Repository.Member(m.Key).Check(ctx, m.Backup); {
	case err != nil:
		p.notef("%s cannot be restored from this store: %s", m.Name, ashlar.Escaped(err.Error()))
	case missing != nil:
		p.notef("%s may lose data: %s", m.Name, ashlar.Escaped(missing.Error()))
	}
}

func (p *Plan) notef(format string, a ...any) { p.Notes = append(p.Notes, fmt.Sprintf(format, a...)) }

func refusal(kind ashlar.Kind, cause, next string) error {
	return cmderr.Hintf(ashlar.E("restore the site", kind, "", errors.New(cause)), "%s", next)
}

// readConfig reads the configuration of a backup. If that is damaged and the user accepts a loss, it
// reads the configuration of an earlier backup.
func (p *Plan) readConfig(ctx context.Context, b repository.Backup) (err error) {
	p.config, err = p.configOf(ctx, b.ID)
	if !errors.Is(err, ashlar.Corrupt) {
		return err
	}
	all, listErr := p.options.Repository.List(ctx)
	if !p.options.AcceptLoss || listErr != nil {
		return cmderr.Hintf(err, "to restore this data with the configuration of an earlier backup, add --accept-loss")
	}
	for _, earlier := range slices.Backward(all) {
		if earlier.Source != b.Source || !earlier.Snapshot.Created.Before(b.Snapshot.Created) {
			continue
		}
		if config, err := p.configOf(ctx, earlier.ID); !errors.Is(err, ashlar.Corrupt) {
			p.config = config
			p.notef("the configuration is from backup %s, because the later one is damaged; check the users and keys", earlier.ID)
			return err
		}
	}
	return cmderr.Hintf(err, "restore each volume and image with `ashlar backup restore --source`")
}

func (p *Plan) configOf(ctx context.Context, id string) (*siteconfig.File, error) {
	rd, err := p.options.Repository.Read(ctx, id, repository.ReadOptions{Identities: p.options.Identities})
	if err != nil {
		return nil, err
	}
	var text []byte
	damaged := func(cause error) error {
		return ashlar.E("read the configuration of backup", ashlar.Corrupt, id, cause)
	}
	err = rd.Send(ctx, stream.Position{}, func(r *stream.Record) error {
		switch {
		case r.Kind == stream.Unreadable:
			return damaged(r.Cause)
		case r.Kind == stream.Data && len(text) <= siteconfig.FileMax:
			text = append(text, r.Data...)
		}
		return nil
	})
	if err == nil && uint64(len(text)) != rd.Header().Size {
		err = damaged(errors.New("the text is incomplete"))
	}
	if err = errors.Join(err, rd.Close()); err != nil {
		return nil, err
	}
	return siteconfig.Parse("the configuration of backup "+id, text)
}

// checkClusterIsNew refuses a cluster with data, whose pools, shares and users the restore would change.
func checkClusterIsNew(ctx context.Context, c *client.Client) error {
	var found []string
	volumes, err := c.Admin().Volumes(ctx)
	if err != nil {
		return err
	}
	for _, v := range volumes {
		if used, err := hasFiles(ctx, c, v.Name); err != nil {
			return err
		} else if used {
			found = append(found, "files in volume "+v.Name)
		}
	}
	images, err := c.Images(ctx, "")
	if err != nil {
		return err
	}
	for _, i := range images {
		found = append(found, "image "+i.Path())
	}
	jobs, err := job.List(ctx, c, time.Now())
	for _, j := range jobs {
		found = append(found, "backup job "+j.Name)
	}
	if err != nil || len(found) == 0 {
		return err
	}
	return refusal(ashlar.NotEmpty, "the cluster is not empty: it has "+strings.Join(found[:min(len(found), 5)], ", "),
		"install a new cluster, or restore one volume or image with `ashlar backup restore --source`")
}

func hasFiles(ctx context.Context, c *client.Client, volume string) (bool, error) {
	v, err := c.Volume(ctx, volume)
	if err != nil {
		return false, err
	}
	entries, err := v.WithContext(ctx).WithCred(ashlar.Cred{}).ReadDir(".")
	return len(entries) > 1 || len(entries) == 1 && entries[0].Name() != client.SnapshotsDir, err
}

// fit adapts the configuration to the nodes and disks of the cluster, and validates its first stage.
func (p *Plan) fit(ctx context.Context) error {
	st, err := p.c.Admin().Summary(ctx)
	if err != nil {
		return err
	}
	gateways, err := p.c.Admin().GatewayInfos(ctx)
	if gateways == nil && err != nil { // otherwise a gateway does not respond, and is still listed
		return err
	}
	var nodes []string
	for _, n := range admin.NodesOf(st, gateways) {
		nodes = append(nodes, n.Name)
	}
	for _, name := range p.options.Nodes {
		if !slices.Contains(nodes, name) {
			return cmderr.Hintf(ashlar.E("node", ashlar.NotExist, name, nil), "run `ashlar node list` to see the nodes")
		}
	}
	if !p.options.NoJobs && !p.record.has(siteconfig.Jobs) {
		p.Notes = append(p.Notes, p.config.FitJobs(nodes, p.options.Nodes)...)
	}
	if p.record.has(siteconfig.Storage) {
		return nil
	}
	if err := p.config.CheckEncryption(ctx, p.c.Admin()); err != nil && !p.options.AcceptLoss {
		return refusal(ashlar.Conflict, "the old cluster required encryption at rest: "+err.Error(),
			"put the nodes on LUKS, or add --accept-loss to restore the data unencrypted")
	}
	reduced := p.config.FitPools(st)
	if len(reduced) > 0 && !p.options.FitPools {
		return refusal(ashlar.NoSpace, "the disks cannot hold the pools as they were",
			"add nodes or label disks, or add --fit-pools to accept this: "+strings.Join(reduced, "; "))
	}
	p.Notes = append(p.Notes, reduced...)
	_, err = siteconfig.Apply(ctx, p.c, p.config, siteconfig.Options{Stages: []siteconfig.Stage{siteconfig.Storage}, Force: true, DryRun: true})
	return err
}

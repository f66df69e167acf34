package master

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/feature/keydetails"
	"github.com/ashlarfs/ashlar/internal/master/feature/keys"
	"github.com/ashlarfs/ashlar/internal/master/feature/metabackup"
	"github.com/ashlarfs/ashlar/internal/master/kv"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/authority"
	"github.com/ashlarfs/ashlar/internal/master/meta/document"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/namespace/trash"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/meta/session"
	"github.com/ashlarfs/ashlar/internal/master/status"
	"github.com/ashlarfs/ashlar/internal/master/tiering"
	"github.com/ashlarfs/ashlar/internal/wire"
	"github.com/ashlarfs/ashlar/internal/wire/backupfile"
	"github.com/ashlarfs/ashlar/report"
)

// This file starts a new group of masters from metadata that may be older than the data disks. All
// changes are made in a staging store, so a failure leaves the master and the disks as they were.
// See docs/internals/protocol/backup.md.

const (
	// stagingDir holds the stores of a reconciliation.
	stagingDir = "reconcile.tmp"
	// termSkip is added to the highest known term. It also covers the terms that no responding node has seen.
	termSkip = 4096
	// changesPerTerm is how far each skipped term advances the log index, epochs, and the numbers of
	// configuration records and events.
	changesPerTerm = 256
)

// restartOptions are the choices of the administrator who restarts a cluster from older metadata.
type restartOptions struct {
	why string // where the metadata came from
	by  wire.Actor
	// backup and damaged are for the report.
	backup  string
	damaged []report.MetadataCopy
	asOf    int64 // time of the metadata; 0 means the time of its last change
	// uncommitted is the end of a surviving master's log.
	uncommitted []consensus.Entry

	check          bool   // change nothing, and do not compare the files
	withoutMissing bool   // continue although disks do not respond
	resetKeys      bool   // discard the certificate authority
	rejoin         []Peer // empty masters that become members too
	// progress, if set, is told of each step. total is 0 if it is unknown.
	progress func(step string, done, total uint64)
}

// reconciliation is the state of restartFrom.
type reconciliation struct {
	restartOptions
	c      *Config
	tx     *stagedTx
	nodes  []*reachedNode
	report report.MetadataRestore

	replicas map[ashlar.PGID][]reachedReplica // on nodes

	archive    *backupfile.LogReader
	archiveEnd uint64 // the newest archived entry of the metadata's history, or 0

	oldTerm, oldIndex uint64 // the end of the metadata's history
	term, index       uint64 // the beginning of the new log
	behind            bool   // a disk has seen an entry that the metadata lacks
}

// restartFrom reconciles the checkpoint in dir with the data disks, and makes it the state of this
// master as the only voter of a new group. It consumes the checkpoint. Unless o.check is set, the
// master must be stopped.
func (c *Config) restartFrom(ctx context.Context, dir string, o restartOptions) (*report.MetadataRestore, error) {
	staging := path.Join(c.Dir, stagingDir)
	if err := c.FS.RemoveAll(staging); err != nil {
		return nil, err
	}
	defer func() { _ = c.FS.RemoveAll(staging) }() // otherwise the next reconciliation does
	options := c.stagingOptions(path.Join(staging, StoreDir))
	if err := kv.Replace(options, dir); err != nil {
		return nil, err
	}
	store, err := kv.Open(options)
	if err != nil {
		return nil, err
	}
	if o.progress == nil {
		o.progress = func(string, uint64, uint64) {}
	}
	r := &reconciliation{restartOptions: o, c: c, tx: newStagedTx(ctx, store)}
	result := path.Join(staging, "result")
	members, err := r.run(ctx)
	if err == nil && !o.check {
		r.progress("installing the metadata", 0, 0)
		r.index = max(r.index, store.Applied()+1)
		if err = store.Apply(nil, r.index); err == nil {
			_, err = store.Checkpoint(result)
		}
	}
	if err = errors.Join(err, store.Close()); err != nil || o.check {
		return &r.report, err
	}
	return &r.report, r.install(result, members)
}

func (c *Config) stagingOptions(dir string) kv.Options {
	o := c.storeOptions()
	o.Dir, o.OnDamage, o.MinApplied = dir, nil, nil
	return o
}

// install replaces the master's store, log and identity.
func (r *reconciliation) install(dir string, members []consensus.Member) error {
	c := r.c
	group, err := consensus.NewGroup(members, r.index, r.term)
	if err != nil {
		return err
	}
	err = group.ReplaceLog(c.consensusConfig(), func() error {
		if err := c.writeIdentity(&identity{ID: group.Member}); err != nil {
			return err
		}
		return kv.Replace(c.storeOptions(), dir)
	})
	if err == nil {
		c.recovery.setLogIncomplete(false)
		c.recovery.clearDamage()
		c.Logger.Warn("the cluster restarts from older metadata", "source", r.why, "history", r.report.History, "changes", fmt.Sprint(r.report.Changes))
	}
	return err
}

// run makes all changes to the staged metadata. It returns the members of the new group.
func (r *reconciliation) run(ctx context.Context) ([]consensus.Member, error) {
	tx := r.tx
	r.report = report.MetadataRestore{Source: r.why, Backup: r.backup, Damaged: r.damaged}
	if err := r.catchUp(ctx); err != nil {
		return nil, err
	}
	last, err := meta.Time(tx)
	if err != nil {
		return nil, err
	}
	now := max(r.c.Clock.Wall(), last)
	r.asOf = cmp.Or(r.asOf, last)
	r.report.AsOf, r.report.Time = time.Unix(0, r.asOf).UTC(), time.Unix(0, now).UTC()
	firstLayer, _, err := key.LoadNumber(tx, key.Counter(key.VolumePartition, key.CounterID))
	if err != nil {
		return nil, err
	}
	firstGroup, _, err := key.LoadNumber(tx, key.Counter(0, key.CounterGroup))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(r.beginHistory(), r.keepTrust(now), session.EndAll(tx)); err != nil {
		return nil, err
	}
	r.report.InexactCause = r.inexactCause()
	r.report.Exact = r.report.InexactCause == ""
	groups, err := r.placeGroups(now, ashlar.PGID(firstGroup))
	if err != nil || r.check {
		return nil, errors.Join(err, tx.Flush())
	}
	r.replicas = replicasOf(r.nodes)
	if err := r.matchFiles(ctx, now, groups, ashlar.InPartition[ashlar.LayerID](key.VolumePartition, firstLayer)); err != nil {
		return nil, err
	}
	if p := &r.report; len(p.Changes)+len(p.MissingDisks)+p.OutdatedGroups > 0 {
		if err := key.RecordRecovery(tx, 0); err != nil {
			return nil, err
		}
	}
	r.report.Applied = true
	members := r.newMembers(now)
	return members, errors.Join(r.holdCleanup(), r.record(now), tx.Flush())
}

// holdCleanup stops all cleanup after an inexact restore. It also warns of revoked access and of entries
// in the trash, because the disks show neither a revocation nor which entries were in use again. Even an
// exact restore can lack such a change, which does not wait for the log archive.
func (r *reconciliation) holdCleanup() error {
	if !r.report.Exact {
		key.StoreMark(r.tx, key.CleanupHold())
		r.addNote("no space is freed until you have checked the changed files and run `ashlar metadata release-cleanup --force`")
		r.addNote("the restore cannot list every file that was renamed, replaced or rolled back after this metadata was saved; " +
			"if you had rolled a volume back, copy the files that you need from that snapshot before you delete it")
	} else if !r.behind {
		return nil
	}
	r.addNote("S3 keys, users, passwords and access rules that you revoked or changed after this metadata was saved are valid again; " +
		"check `ashlar key list`, `ashlar console user list`, `ashlar smb user list` and `ashlar target account list` now, and repeat those changes")
	all, err := trash.All(r.tx)
	if slices.ContainsFunc(all, func(t trash.Info) bool { return t.Entries > 0 || t.Deleted != nil }) {
		r.addNote("if you restored something from the trash after this metadata was saved, it is in the trash again, and will expire; " +
			"check `ashlar trash list` now, also with --images and with --volumes")
	}
	return err
}

// beginHistory ends the history of the metadata, and begins one that repeats none of the terms, log
// indexes and identifiers that may have been issued since (I-12).
func (r *reconciliation) beginHistory() error {
	tx := r.tx
	cluster, err := meta.LoadCluster(tx)
	if err != nil || cluster == nil {
		return ashlar.E("reconcile metadata", ashlar.Corrupt, r.why, errors.Join(errors.New("the metadata has no record of its cluster"), err))
	}
	r.oldTerm = lastTerm(tx)
	// With this record, a position beyond the metadata's last entry contradicts the history.
	key.Store(tx, key.Term(r.oldTerm+1), &termRecord{Start: r.oldIndex + 1, Nonce: rand.Uint64()})
	term, index, history := r.oldTerm, r.oldIndex, cluster.History
	for _, n := range r.nodes {
		term = max(term, n.Term)
		for _, d := range n.Disks {
			term, index, cluster.History = max(term, d.Position.Term), max(index, d.Position.Index), max(cluster.History, d.History)
			foreign, err := isForeign(tx, d.Position, r.oldIndex)
			if err != nil {
				return err
			}
			r.behind = r.behind || foreign
		}
	}
	if cluster.History > history {
		r.addNote("this metadata is older than the last restore or forced quorum; the log archive has none of the changes since then")
	}
	cluster.History++
	key.Store(tx, key.Cluster(), cluster)
	r.term, r.report.History = term+termSkip, uint32(cluster.History)
	terms := r.term - r.oldTerm
	r.index = index + terms*changesPerTerm
	skip := func(p ashlar.Partition, counter uint8, n uint64) {
		_, skipErr := key.NextN(tx, p, counter, n)
		err = errors.Join(err, skipErr)
	}
	for _, s := range skips { // as far as each of the terms could have
		skip(s.partition, s.counter, terms*(s.least+s.spread))
	}
	for _, counter := range []uint8{key.CounterPool, key.CounterNode, key.CounterDisk, key.CounterGroup, key.CounterVolume} {
		skip(0, counter, terms)
	}
	skip(key.VolumePartition, key.CounterProject, terms)
	entries := r.index - r.oldIndex
	return errors.Join(err, document.SkipRevisions(tx, entries), event.SkipNumbers(tx, entries))
}

// keepTrust keeps the certificate authority, and the revocations that nodes remember.
func (r *reconciliation) keepTrust(now int64) error {
	s, err := authority.Load(r.tx)
	if err != nil || s.Version == 0 {
		return err
	}
	if r.resetKeys {
		authority.Reset(r.tx)
		r.addNote("all keys are invalid, except S3 keys: create new ones with `ashlar key create`. " +
			"If the cluster secret has changed, also replace the S3 keys and the stored passwords and secrets")
		return nil
	}
	remembered := []wire.Trust{*r.c.KeyRing.Trust()}
	for _, n := range r.nodes {
		remembered = append(remembered, n.Trust)
	}
	newest := authority.Newest(remembered)
	note, err := (&keys.Restore{Cluster: r.c.Cluster, Now: now, Secret: r.c.KeyRing.Secret(), Newest: newest}).RepeatRotations(r.tx)
	if errors.Is(err, keys.ErrWrongSecret) {
		return ashlar.E("reconcile metadata", ashlar.Invalid, r.why, fmt.Errorf("%w; install the nodes with the secret file from after the last "+
			"`ashlar trust rotate`, or else the original one, or add --reset-keys to give up all keys and stored passwords", err))
	} else if err != nil {
		return err
	}
	if note != "" {
		r.addNote(note)
	}
	if authority.RevokesUnlisted(r.tx) {
		r.addNote("client keys that were created after the restored metadata are revoked, because of an earlier `ashlar key revoke --unlisted`; create them again")
	} else {
		r.addNote("client keys that were created after the restored metadata still work, and appear in `ashlar key list` when they are next used; " +
			"to revoke all that have not appeared yet, run `ashlar key revoke --unlisted`")
	}
	settings := authority.Newest([]wire.Trust{s.Trust, *newest})
	settings.SecretRetired = settings.SecretRetired || note != "" // a rotation has retired it
	reopened, err := authority.Reconcile(r.tx, now, remembered, settings, r.c.KeyRing.Credential() == nil)
	if reopened {
		r.addNote("the cluster secret gives access again, until all nodes have started and have certificates")
	}
	if err != nil {
		return err
	}
	return keydetails.RevokeS3KeysAgain(r.tx, now)
}

func (r *reconciliation) addNote(text string) { r.report.Notes = append(r.report.Notes, text) }

func (r *reconciliation) placeGroups(now int64, firstNew ashlar.PGID) ([]placement.GroupSource, error) {
	var contents []*wire.NodeContents
	for _, n := range r.nodes {
		contents = append(contents, &n.NodeContents)
		r.report.Disks += len(n.Disks)
	}
	placed, err := placement.Reconcile(r.tx, now, contents, firstNew, ashlar.Epoch(r.index-r.oldIndex))
	if err != nil {
		return nil, err
	}
	if err := tiering.Restore(r.tx, now, r.term); err != nil {
		return nil, err
	}
	r.report.MissingDisks = placed.Missing
	for _, g := range placed.Groups {
		if g.Unavailable {
			r.report.UnavailableGroups++
		} else if g.Outdated {
			r.report.OutdatedGroups++
		}
	}
	for _, name := range placed.Pools {
		r.addNote(fmt.Sprintf("the disks hold a pool that the metadata lacks; it is now called %s, and you must set its labels and rules again", name))
	}
	for _, p := range placed.Raised {
		r.addNote(fmt.Sprintf("pool %s keeps the %d replicas that the disks hold, although the restored metadata had %d; to return to that number, run `ashlar pool set %[1]s --replicas %[3]d --force`",
			p.Name, p.To, p.From))
	}
	if len(placed.Missing) > 0 && !r.withoutMissing && !r.check {
		return nil, ashlar.E("reconcile metadata", ashlar.Invalid, "", fmt.Errorf(
			"these data disks do not respond: %s; start their nodes, or add --without-missing to give up the changes that only they hold",
			wire.Clip(strings.Join(placed.Missing, ", "), status.CauseMax)))
	}
	return placed.Groups, nil
}

// newMembers replaces the records of the masters.
func (r *reconciliation) newMembers(now int64) (members []consensus.Member) {
	var old [][]byte
	lo, hi := key.Range(0, key.KindMaster)
	r.tx.Scan(lo, hi, func(k, _ []byte) bool {
		old = append(old, slices.Clone(k))
		return true
	})
	for _, k := range old {
		r.tx.Delete(k)
	}
	for i, p := range append([]Peer{{r.c.Name, r.c.Addr}}, r.rejoin...) {
		mem := consensus.Member{ID: memberID(r.c.Cluster, p.Name, now+int64(r.term)), Name: p.Name, Addr: p.Addr, Learner: i > 0}
		key.Store(r.tx, key.Master(ashlar.MemberID(mem.ID)), &masterRecord{Name: p.Name, Vote: true, Started: i == 0})
		members = append(members, mem)
	}
	return members
}

// record stores the report, and the disks whose newer state the metadata now includes.
func (r *reconciliation) record(now int64) (err error) {
	rec := &placement.Restore{Term: r.term}
	for _, n := range r.nodes {
		for _, d := range n.Disks {
			rec.Disks = append(rec.Disks, d.UUID)
		}
	}
	if rec.Report, err = json.Marshal(&r.report); err != nil {
		return err
	}
	key.Store(r.tx, key.Restore(), rec)
	meta.SetTime(r.tx, now)
	if err := metabackup.ForgetResults(r.tx, now); err != nil {
		return err
	}
	log := event.Log{Tx: r.tx, Time: r.c.Clock.Wall(), Term: r.term, By: r.by, Source: event.Administrators}
	return log.Add(wire.Event{Kind: wire.EventMetadata, Subject: "metadata", What: "restored from " + r.why})
}

// stagedTx changes a store that no master uses. It implements reconcile.Tx.
type stagedTx struct {
	layered
	ctx    context.Context
	target *kv.Store
}

func newStagedTx(ctx context.Context, store *kv.Store) *stagedTx {
	return &stagedTx{layered: layered{store: store, over: new(overlay), index: 1}, ctx: ctx, target: store}
}

// Flush applies the writes to the store.
func (t *stagedTx) Flush() error {
	if ops := t.batch(); t.err == nil && len(ops) > 0 {
		t.err = t.target.Apply(ops, t.target.Applied()+1)
	}
	t.over.clear()
	t.ops, t.undo, t.bytes = nil, nil, 0
	return cmp.Or(t.err, t.ctx.Err())
}

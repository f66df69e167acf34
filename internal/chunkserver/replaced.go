package chunkserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/chunkserver/chunkstore"
	"github.com/ashlarfs/ashlar/internal/chunkserver/repair"
	"github.com/ashlarfs/ashlar/internal/sys/backoff"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// A replica that was replaced while its disk was absent may have the only intact copy of a block. The
// disk therefore deletes it only after the group's primary has looked for its unresolved blocks there (I-16).

// offerEvery is the longest pause between two offers of a replaced replica.
const offerEvery = 10 * time.Second

// replaced is a replica that the masters no longer list.
type replaced struct {
	l     *incarnation
	d     *disk
	group ashlar.PGID
	// ctx ends when the masters give the group to the disk again.
	ctx    context.Context
	cancel context.CancelFunc

	copiedRecently bool
	scrubbed       chan struct{} // nil until a scrub is needed
}

// retire deletes the replica as soon as it is no longer needed.
func (r *replaced) retire() error {
	l, store := r.l, r.d.store
	for pause := (backoff.Backoff{Min: retryMin, Max: offerEvery}); r.ctx.Err() == nil && r.d.failed() == nil; pause.Wait(r.ctx, l.s.clk) {
		err := r.offer()
		if err == nil {
			l.s.log.Info("deleting the data of a placement group that is no longer assigned to this disk", "group", r.group, "disk", r.d.path)
			return store.DeleteGroup(r.group)
		}
		if rec, _ := store.Group(r.group); rec.Adopted != 0 {
			l.s.log.Info("keeping a replaced replica as a source of repairs", "group", r.group, "disk", r.d.path, "reason", err)
			rec.Adopted, rec.LastInSync = 0, chunkstore.SourceEpoch(store, r.group)
			if err := store.SetGroup(rec); err != nil {
				return err
			}
		}
	}
	return nil
}

// offer returns nil if the replica may be deleted.
func (r *replaced) offer() error {
	s := r.l.s
	if totals, known := r.d.store.Totals(r.group); known && totals.Chunks == 0 {
		return nil
	}
	var rep wire.GroupsReply
	if err := s.cfg.Leader.Call(r.ctx, &wire.GetGroups{Groups: []ashlar.PGID{r.group}}, &rep); err != nil || len(rep.Groups) == 0 {
		return err
	}
	g := &rep.Groups[0]
	if g.Primary() < 0 {
		return errors.New("the placement group has no primary")
	}
	ctx, cancel := context.WithTimeout(r.ctx, memberPatience)
	defer cancel()
	verified := r.hasSuccessor(g) || r.isScrubbed() // first, because this offer must repair all that the scrub has found
	err := s.cfg.RPC.Call(ctx, g.Members[g.Primary()].Addr, &wire.OfferReplica{Disk: r.d.number(), Group: r.group, Addr: s.cfg.Addr}, nil)
	if errors.Is(err, ashlar.Unsupported) { // a primary before 0.12.0 cannot use it
		return nil
	}
	if err == nil && !verified {
		r.startScrub()
		return errUnverified
	}
	return err
}

// handleOfferReplica repairs the unresolved blocks of a group from a replaced replica.
func (s *Server) handleOfferReplica(_ context.Context, req *rpc.Request) (wire.Message, error) {
	m := req.Msg.(*wire.OfferReplica)
	l, err := s.current()
	if err != nil {
		return nil, err
	}
	defer l.leave()
	refuse := func(reason string) (wire.Message, error) {
		return nil, ashlar.E("release replica", ashlar.Busy, fmt.Sprintf("pg %d", m.Group), errors.New(reason))
	}
	t := l.primary(m.Group)
	if t == nil || t.ready(t.epoch()) != nil {
		return refuse("the node is not the serving primary of the placement group")
	}
	e := t.epoch()
	ctx, r := t.localJob(e), t.repairer(e)
	if slices.Contains(t.peers(e), m.Disk) { // the checks below would count it as a remaining replica
		return refuse("the primary does not know yet that the replica was replaced")
	}
	r.Peers = append(r.Peers, repair.Peer{Member: ashlar.Member{Disk: m.Disk, Addr: m.Addr}, Replaced: true})
	r.Needed, r.Patient = m.Disk, false
	// A release before 0.14.0 cannot list a replaced replica, but can still supply blocks.
	lister := t.repairer(e)
	lister.Peers = r.Peers
	unlisted, listErr := lister.Unlisted(ctx, t.group, m.Disk)
	skip := func(k chunkstore.Key) (bool, error) { return r.MissedTruncation(ctx, k, m.Disk) }
	if _, err := (&chunkRescue{t: t, repairer: r, source: m.Disk, skip: skip}).restore(ctx, unlisted); err != nil {
		return nil, err
	}
	if err := repairLostStripes(ctx, t, r); err != nil {
		return nil, err
	}
	known := knownDamage(t)
	if err := repairEverywhere(ctx, t, r, known); err != nil {
		return nil, err
	}
	if listErr != nil {
		return nil, listErr
	}
	if err := setCompared(t, e, m.Disk); err != nil {
		return nil, err
	}
	if len(t.others(e, ashlar.Syncing)) > 0 || len(t.peers(e)) == 0 && len(t.others(e, ashlar.Offline)) > 0 {
		return refuse("the placement group has not regained its redundancy") // copying may still find damage
	}
	if r.Unproven == 0 { // a replica that is kept is offered often
		if err := auditReplicas(ctx, t, r, setOf(known)); err != nil {
			return nil, err
		}
	}
	if r.Unproven > 0 {
		return refuse("the replica has a version of blocks that are lost on the other replicas")
	}
	return nil, t.checkPrimary(e)
}

// knownDamage returns the incomplete and unresolved chunks of a replica, in order.
func knownDamage(t *replica) []wire.ChunkKey {
	keys := t.d.store.Incomplete(t.group)
	for _, c := range t.d.store.Unresolved().In(t.group) {
		keys = append(keys, c.ChunkKey)
	}
	sortKeys(keys)
	return slices.Compact(keys)
}

// repairEverywhere repairs chunks on all in-sync replicas. Blocks without a source are no error.
func repairEverywhere(ctx context.Context, t *replica, r *repair.Repairer, keys []wire.ChunkKey) error {
	for _, name := range keys {
		k := t.key(name)
		if err := unlessDamage(t.withChunk(ctx, k, r.Epoch, func() error { return r.AllReplicas(ctx, k) })); err != nil {
			return err
		}
	}
	return nil
}

// auditReplicas restores the missing files of all in-sync replicas, except for the chunks that are done.
// Being in sync does not prove that a replica has its files, and the periodic audit may be behind (I-16).
func auditReplicas(ctx context.Context, t *replica, r *repair.Repairer, done map[wire.ChunkKey]bool) error {
	if err := chunkstore.AuditGroup(t.d.store, t.group); err != nil {
		return err
	}
	keys, more := knownDamage(t), false
	for _, disk := range t.peers(r.Epoch) {
		var rep wire.ChunkKeysReply
		call, cancel := context.WithTimeout(ctx, memberPatience) // a slow answer must not take the member out of sync
		err := t.l.s.cfg.RPC.Call(call, t.memberOn(disk).Addr, &wire.AuditReplica{Disk: disk, Group: t.group, Epoch: r.Epoch}, &rep)
		cancel()
		if err != nil && !errors.Is(err, ashlar.Unsupported) {
			return err
		}
		keys, more = append(keys, rep.Chunks...), more || len(rep.Chunks) == wire.ChunkListMax
	}
	keys = slices.DeleteFunc(keys, func(k wire.ChunkKey) bool { return done[k] || !t.d.store.Has(t.key(k)) })
	sortKeys(keys)
	if err := repairEverywhere(ctx, t, r, slices.Compact(keys)); err != nil {
		return err
	}
	// A deleted file that is still open looks intact, but would not survive a restart.
	onlyOpen := func(k wire.ChunkKey) bool { return chunkstore.IsUnlinked(t.d.store, t.key(k)) }
	if more || slices.ContainsFunc(t.d.store.Incomplete(t.group), onlyOpen) {
		return ashlar.E("release replica", ashlar.Busy, t.subject(), errors.New("the other replicas still have missing chunk files"))
	}
	return nil
}

// handleAuditReplica lists the chunks that a member cannot supply.
func (s *Server) handleAuditReplica(_ context.Context, req *rpc.Request) (wire.Message, error) {
	m := req.Msg.(*wire.AuditReplica)
	l, t, err := s.asMemberIn(m.Disk, m.Group, m.Epoch)
	if err != nil {
		return nil, err
	}
	defer l.leave()
	if err := chunkstore.AuditGroup(t.d.store, t.group); err != nil {
		return nil, err
	}
	keys := knownDamage(t)
	return &wire.ChunkKeysReply{Chunks: keys[:min(len(keys), wire.ChunkListMax)]}, nil
}

// lastMembership returns the record with which a replica joins its group. A replaced replica counts as
// new, because an accepted loss may have taken the group back to an earlier state since.
func lastMembership(store *chunkstore.Disk, g ashlar.PGID) chunkstore.GroupRecord {
	rec, _ := store.Group(g)
	if rec.Adopted == 0 {
		rec.LastInSync = 0
	}
	return rec
}

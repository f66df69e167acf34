package master

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/consensus"
	"github.com/ashlarfs/ashlar/internal/master/leader"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/master/meta/placement"
	"github.com/ashlarfs/ashlar/internal/master/upgrade"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/sys/parallel"
	"github.com/ashlarfs/ashlar/internal/transport/rpc"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Pace of joining.
const (
	joinAsk    = time.Second            // that a master has to answer
	joinPause  = 100 * time.Millisecond // between rounds
	joinEager  = time.Minute            // after which a master that still waits asks less often
	memberCall = 10 * time.Second       // for a change of members
	removeWait = 2 * time.Second        // to hear of those who stay
)

// memberID gives a master its id: the same for all who work it out from the
// same words, never that of another name or an earlier life.
func memberID(cluster ashlar.ClusterID, name string, incarnation int64) uint64 {
	h := sha256.New()
	h.Write(cluster[:])
	h.Write(binary.LittleEndian.AppendUint64(nil, uint64(incarnation)))
	h.Write([]byte(name))
	return binary.LittleEndian.Uint64(h.Sum(nil))>>1 | 1
}

// masterRecord is what the state keeps of a member beside the membership.
type masterRecord struct {
	Name    string
	Vote    bool // it is to have a vote once it has caught up
	Started bool // it has held a part of the log
}

func (r *masterRecord) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Text(c, &r.Name, ashlar.NameMax)
	wire.Bool(c, &r.Vote)
	wire.Bool(c, &r.Started)
}

// takenPart tells whether this master holds a part of a cluster's log. After a start
// that may be before it is known to be agreed upon, and so before it is applied: who
// has lost his disk then must not take this for a new cluster.
func (m *Master) takenPart(ctx context.Context) bool {
	n := m.node.Load()
	if m.initialised.Load() || n == nil {
		return m.initialised.Load()
	}
	st, err := n.Status(ctx)
	return err != nil || st.Last >= st.First
}

func (m *Master) firstMembers() []consensus.Member {
	peers := m.cfg.Masters
	if len(peers) == 0 {
		peers = []Peer{{m.cfg.Name, m.cfg.Addr}}
	}
	var out []consensus.Member
	for _, p := range peers {
		out = append(out, consensus.Member{ID: memberID(m.cfg.Cluster, p.Name, 0), Name: p.Name, Addr: p.Addr})
	}
	return out
}

// initCluster writes the first records of a new cluster.
func (l *leaderCore) initCluster() error {
	if c, err := leader.Query(l, meta.LoadCluster); err != nil || c != nil {
		return err
	}
	replicas := l.m.cfg.initialReplicas(l.ctx)
	chosen := replicas > 0
	if !chosen {
		replicas = uint8(min(len(l.m.firstMembers()), 2)) // the leader raises it when the disks register
	}
	return l.Change(l.ctx, func(tx meta.Tx, env *meta.Env) (string, error) {
		if c, err := meta.LoadCluster(tx); err != nil || c != nil {
			return "", err
		}
		meta.InitCluster(tx, &meta.Cluster{ID: l.m.cfg.Cluster, History: 1, Created: env.Now})
		upgrade.InitCluster(tx)
		key.StoreMark(tx, key.RetireSecret())
		return "new cluster", placement.CreateDefaultPool(tx, replicas, chosen)
	})
}

// initialReplicas returns the setting pool.replicas of this master, or else the highest of the other masters.
// Only the machine that was installed first may have it, and any master can be the first leader.
func (c *Config) initialReplicas(ctx context.Context) uint8 {
	if c.Replicas > 0 {
		return uint8(c.Replicas)
	}
	others := parallel.Map(ctx, memberCall, c.otherMasters(), func(ctx context.Context, p Peer) uint8 {
		var reply wire.InitialReplicas
		if c.RPC.Call(ctx, p.Addr, &wire.GetInitialReplicas{}, &reply) != nil {
			return 0 // the cluster must start without that master, and the default is safe
		}
		return min(reply.Replicas, ashlar.ReplicasMax)
	})
	return slices.Max(append(others, 0))
}

// getInitialReplicas serves wire.GetInitialReplicas.
func (m *Master) getInitialReplicas(_ context.Context, r *rpc.Request) (wire.Message, error) {
	if err := nodeOnly(r); err != nil {
		return nil, err
	}
	return &wire.InitialReplicas{Replicas: uint8(m.cfg.Replicas)}, nil
}

// findHoldMax bounds how long a question for the leader is held.
const findHoldMax = time.Second

// findLeader answers who leads, from any master, once another leads than the
// one that is known not to answer.
func (m *Master) findLeader(ctx context.Context, r *rpc.Request) (wire.Message, error) {
	q := r.Msg.(*wire.FindLeader)
	held := timeout(m.clk, min(time.Duration(q.HoldMs)*time.Millisecond, findHoldMax))
	defer held.stop()
	for waiting := q.HoldMs > 0; waiting; {
		m.mu.Lock()
		moved := m.elected
		m.mu.Unlock()
		if addr, _ := m.leaderAddr(); addr != "" && (addr != q.Not || addr == m.cfg.Addr) {
			break
		}
		select {
		case <-moved:
		case <-held.c:
			waiting = false
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-m.ctx.Done():
			waiting = false
		}
	}
	addr, term := m.leaderAddr()
	out := &wire.FindLeaderReply{Leader: addr, Term: term, Initialised: m.takenPart(ctx)}
	members := m.members.Load()
	if members == nil {
		for _, p := range m.firstMembers() {
			out.Masters = append(out.Masters, wire.MasterAddr{ID: ashlar.MemberID(p.ID), Name: p.Name, Addr: p.Addr})
		}
		return out, nil
	}
	err := m.Read(func(tx meta.Tx) error {
		for _, mem := range *members {
			rec := new(masterRecord)
			if _, err := key.Load(tx, key.Master(ashlar.MemberID(mem.ID)), rec); err != nil {
				return err
			}
			out.Masters = append(out.Masters, wire.MasterAddr{
				ID: ashlar.MemberID(mem.ID), Name: mem.Name, Addr: m.addrOf(mem), Learner: mem.Learner, Started: rec.Started,
			})
		}
		return nil
	})
	if err != nil {
		return nil, ashlar.E("find leader", ashlar.NotReady, "", err)
	}
	return out, nil
}

// addMaster makes a member of a master that is yet to be started. It gets its
// vote from updateMembers once it has caught up.
func (m *Master) addMaster(ctx context.Context, l *leaderCore, by *rpc.Peer, q *wire.AddMaster) error {
	if q.Name == "" || q.Addr == "" {
		return ashlar.E("add master", ashlar.Invalid, q.Name, errors.New("a new master needs a name and an address"))
	}
	members := *m.members.Load()
	for _, mem := range members {
		if mem.Name == q.Name {
			if m.addrOf(mem) == q.Addr { // asked again
				if mem.Learner && !q.Learner {
					return l.allowVote(ctx, by, mem)
				}
				return nil
			}
			return ashlar.E("add master", ashlar.Exist, q.Name, errors.New("a master with this name already exists at "+m.addrOf(mem)))
		}
		if m.addrOf(mem) == q.Addr {
			return ashlar.E("add master", ashlar.Exist, q.Name, fmt.Errorf("master %s already has the address %s", mem.Name, q.Addr))
		}
	}
	if len(members) >= wire.MastersMax {
		return ashlar.E("add master", ashlar.TooBig, q.Name, nil)
	}
	id := memberID(m.cfg.Cluster, q.Name, l.OperationTime())
	err := l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		key.Store(tx, key.Master(ashlar.MemberID(id)), &masterRecord{Name: q.Name, Vote: !q.Learner})
		return "add master " + q.Name, l.masterEvent(tx, by, q.Name, "is being added at "+q.Addr)
	})
	if err != nil {
		return err
	}
	return changeMembers(ctx, m.clk, func() error {
		if _, added := m.memberNamed(q.Name); added { // by a retry of this request
			return nil
		}
		return m.node.Load().AddLearner(ctx, consensus.Member{ID: id, Name: q.Name, Addr: q.Addr})
	})
}

// allowVote lets updateMembers promote a master that was added as a learner.
func (l *leaderCore) allowVote(ctx context.Context, by *rpc.Peer, mem consensus.Member) error {
	return l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		k, rec := key.Master(ashlar.MemberID(mem.ID)), &masterRecord{Name: mem.Name}
		if _, err := key.Load(tx, k, rec); err != nil || rec.Vote {
			return "", err
		}
		rec.Vote = true
		key.Store(tx, k, rec)
		return "promote master " + mem.Name, l.masterEvent(tx, by, mem.Name, "is being promoted")
	})
}

// changeMembers repeats a change of the membership while another one is in progress, such as the promotion of
// the master that was added before.
func changeMembers(ctx context.Context, clk clock.Clock, change func() error) error {
	ctx, cancel := context.WithTimeout(ctx, memberCall)
	defer cancel()
	for {
		if err := change(); !errors.Is(err, ashlar.Busy) || !clock.Sleep(ctx, clk, joinPause) {
			return err
		}
	}
}

// removeMaster takes a master out of the group, unless those who are left
// could agree on nothing.
func (m *Master) removeMaster(ctx context.Context, l *leaderCore, by *rpc.Peer, q *wire.RemoveMaster) error {
	mem, ok := m.memberNamed(q.Name)
	if !ok {
		return ashlar.E("remove master", ashlar.NotExist, q.Name, nil)
	}
	for deadline := m.clk.Now().Add(removeWait); ; {
		st, err := m.node.Load().Status(ctx)
		if err != nil {
			return err
		}
		voters, active := votersWithout(st.Members, mem.ID)
		if voters == 0 { // of the last one the group knows itself
			return m.node.Load().RemoveMember(ctx, mem.ID)
		}
		if active > voters/2 {
			err := l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
				return "remove master " + q.Name, l.masterEvent(tx, by, q.Name, "is being removed")
			})
			if err != nil {
				return err
			}
			return m.node.Load().RemoveMember(ctx, mem.ID)
		}
		if !m.clk.Now().Before(deadline) {
			return ashlar.E("remove master", ashlar.Invalid, q.Name,
				fmt.Errorf("the remaining %d masters would have no quorum, because only %d of them can be reached; start the other masters first", voters, active))
		}
		t := timeout(m.clk, joinPause)
		select {
		case <-t.c:
		case <-ctx.Done():
			t.stop()
			return ctx.Err()
		}
	}
}

// votersWithout counts the voters other than one, and those heard of lately.
func votersWithout(members []consensus.MemberStatus, id uint64) (voters, active int) {
	for _, mem := range members {
		if mem.Learner || mem.ID == id {
			continue
		}
		voters++
		if mem.Active {
			active++
		}
	}
	return voters, active
}

func (m *Master) transferLeader(ctx context.Context, l *leaderCore, by *rpc.Peer, q *wire.TransferLeader) error {
	if q.Name == m.cfg.Name {
		return nil
	}
	if q.Name != "" {
		if _, ok := m.memberNamed(q.Name); !ok {
			return ashlar.E("transfer leadership", ashlar.NotExist, q.Name, nil)
		}
		return ashlar.E("transfer leadership", ashlar.Unsupported, q.Name,
			errors.New("you cannot choose the new leader: leadership always goes to the most up-to-date master"))
	}
	err := l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
		return "transfer leadership", l.masterEvent(tx, by, m.cfg.Name, fmt.Sprintf("is transferring the leadership of term %d", l.term))
	})
	if err != nil {
		return err
	}
	return m.node.Load().TransferLeadership(ctx)
}

func (l *leaderCore) Masters(ctx context.Context) (consensus.Status, error) {
	st, err := l.m.node.Load().Status(ctx)
	for i, mem := range st.Members {
		st.Members[i].Addr = l.m.addrOf(mem.Member)
	}
	return st, err
}

func (m *Master) memberNames() (names []string) {
	for _, mem := range *m.members.Load() {
		names = append(names, mem.Name)
	}
	return names
}

func (m *Master) memberNamed(name string) (consensus.Member, bool) {
	for _, mem := range *m.members.Load() {
		if mem.Name == name {
			return mem, true
		}
	}
	return consensus.Member{}, false
}

// updateMembers records which members have stored a part of the log, promotes
// the learners that have caught up, and updates this master's address.
func (l *leaderCore) updateMembers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, memberCall)
	defer cancel()
	node := l.m.node.Load()
	st, err := node.Status(ctx)
	if err != nil {
		return err
	}
	for _, mem := range st.Members {
		rec := &masterRecord{Name: mem.Name, Vote: !mem.Learner}
		k := key.Master(ashlar.MemberID(mem.ID))
		if _, err := leader.Query(l, func(tx meta.Tx) (bool, error) { return key.Load(tx, k, rec) }); err != nil {
			return err
		}
		if !rec.Started && (mem.Match > 0 || mem.ID == st.ID) {
			err = l.Change(ctx, func(tx meta.Tx, _ *meta.Env) (string, error) {
				if _, err := key.Load(tx, k, rec); err != nil { // allowVote may have changed it
					return "", err
				}
				rec.Started = true
				key.Store(tx, k, rec)
				return "master " + mem.Name + " takes part", nil
			})
		}
		switch {
		case err != nil:
		case mem.Learner && rec.Vote && mem.Active && mem.Match+promoteLag >= st.Commit:
			err = node.Promote(ctx, mem.ID)
		case mem.ID == st.ID && mem.Addr != l.m.cfg.Addr:
			err = l.moveMaster(mem.Member, l.m.cfg.Addr)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// promoteLag is how far behind a learner may be for its promotion to begin.
const promoteLag = 1000

//go:build linux

package smb

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/gateway/smb/samba"
	"github.com/ashlarfs/ashlar/internal/state"
)

const (
	// startMax is how long a daemon may take to answer for the first time.
	startMax = 45 * time.Second
	// probeEvery is how often children are asked, and silentMax how long they may fail until they are ended.
	probeEvery = time.Second
	silentMax  = 10 * time.Second
	// applyEvery is how often the inputs outside configuration records are checked: accounts, volumes and extraName.
	applyEvery = 5 * time.Second
)

// errOutdated ends an instance that was started with an outdated configuration.
var errOutdated = errors.New("the SMB configuration has changed")

// instance is one run of Samba, CTDB and their mounts at a gateway. One goroutine uses it.
type head struct {
	*Service
	session  ashlar.SessionID
	server   admin.SMBServer
	sid      string
	claim    *os.File
	programs programFiles
	build    samba.Build
	version  *versionClaim // nil if the administrator allows mixed versions
	daemons  []*child      // in the order of their start
	probes   []func(context.Context) error
	mounts   map[string]*mount // by volume
	finding  singleflight.Group

	// What is in force.
	files    map[string]string
	nodes    int
	shares   []admin.Share
	accounts map[string]uint32
	admitted map[string]uint32 // accounts that may have sessions
	granted  map[string]grant  // privileges, by user or group
	revoked  []grant           // whose users may still have sessions with these privileges
	edition  string
	// protected has the shares in whose paths symbolic links are denied, by source.
	protected map[string]admin.Share
}

func newHead(s *Service) *head {
	wanted := s.wanted.Load()
	return &head{
		Service: s, session: s.cluster.Session(), server: wanted.Server, sid: wanted.ServerSID(s.node.Cluster),
		mounts: map[string]*mount{}, files: map[string]string{}, admitted: map[string]uint32{}, protected: map[string]admin.Share{},
	}
}

// run serves, and returns why it does no more.
func (h *head) run(ctx context.Context) (err error) {
	if err := h.inspectSamba(ctx); err != nil {
		return err
	}
	if h.claim, err = claimMachine(ctx, h.build, h.server.Realm != ""); err != nil {
		return err
	}
	if err := h.claimVersion(ctx); err != nil {
		return err
	}
	if err := h.prepare(ctx); err != nil {
		return err
	}
	if err := h.start(ctx, "ctdbd", ctdbAnswers, withCTDBConfig("ctdbd", "--interactive")...); err != nil {
		return err
	}
	if err := h.apply(ctx); h.files[confFile] == "" || h.files[usersFile] == "" {
		return err // what else is lacking, watch tells
	}
	if err := h.setSID(ctx); err != nil {
		return err
	}
	if h.server.Realm != "" {
		if err := h.startSamba(ctx, "winbindd", winbindAnswers); err != nil {
			return err
		}
	}
	if err := h.startSamba(ctx, "smbd", smbdAnswers); err != nil {
		return err
	}
	if err := h.awaitStart(ctx, smbdOpensShare); err != nil {
		return err
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	share := new(shareProbe)
	h.probes = append(h.probes, share.result)
	tasks.Go(func() { share.run(ctx) })
	tasks.Go(func() { h.watchStrangers(ctx) })
	return h.watch(ctx)
}

// setSID waits for CTDB's recoveries. An instance that gave up would cause another recovery for the other gateways.
func (h *head) setSID(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	_, err := output(command(ctx, "net", "-s", confFile, "setlocalsid", h.sid))
	return err
}

// prepare makes the gateway one of CTDB's nodes, and writes what the daemons read.
func (h *head) prepare(ctx context.Context) error {
	addr, err := h.enrol(ctx)
	if err != nil {
		return err
	}
	state, err := filepath.Abs(filepath.Join(h.node.Data, "smb"))
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	for _, old := range []string{selfLink, ctdbDir, barredDir, runDir + "/cache"} {
		err = errors.Join(err, os.RemoveAll(old))
	}
	for _, dir := range []string{state + "/persistent", ctdbDir + "/volatile", ctdbDir + "/state", ctdbDir + "/events/legacy", runDir + "/private"} {
		err = errors.Join(err, os.MkdirAll(dir, 0o700))
	}
	nodes := h.wanted.Load().Nodes
	h.nodes = len(nodes)
	return cmp.Or(err, os.Symlink(self, selfLink),
		openDirs(filepath.Dir(winbindSocket), barredDir, runDir+"/lock", runDir+"/cache", runDir+"/state"),
		openDirs(ctdbRunDirs(h.build)...),
		h.writeProbeShare(),
		h.write(runDir+"/secret", string(h.secret()), 0o600),
		h.write(clientFile, string(config.NodeClientText(h.node.Cluster, h.node.Masters, "secret", "", h.node.Data)), 0o600),
		h.write(ctdbDir+"/ctdb.conf", ctdbConf(addr, state), 0o600),
		h.write(ctdbDir+"/ctdb.tunables", tunables, 0o600),
		os.Symlink("/bin/true", ctdbDir+"/notify.sh"),
		h.writeNodes(nodes))
}

// start starts a daemon and waits until it answers.
func (h *head) start(ctx context.Context, name string, answers func(context.Context) error, args ...string) error {
	var log io.Writer = os.Stderr
	if name == "smbd" {
		log = &guesses{dir: barredDir, out: log, log: h.log, by: map[netip.Addr]*guesser{}}
	}
	c, err := spawn(name, syscall.SIGKILL, log, args...)
	if err != nil {
		return err
	}
	h.daemons, h.probes = append(h.daemons, c), append(h.probes, answers)
	return h.awaitStart(ctx, answers)
}

// awaitStart waits until a probe succeeds for the first time.
func (h *head) awaitStart(ctx context.Context, answers func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	return await(ctx, func() error {
		if len(h.wanted.Load().Nodes) != h.nodes {
			return errOutdated
		}
		return h.over()
	}, answers)
}

func (h *head) startSamba(ctx context.Context, name string, answers func(context.Context) error) error {
	// When memory runs out these are to go before the node, which is protected.
	return h.start(ctx, name, answers, "sh", "-c", `echo 0 >/proc/self/oom_score_adj; exec "$0" "$@"`,
		name, "--foreground", "--no-process-group", "--debug-stdout", "--configfile="+confFile)
}

// over returns the reason why the instance must end, or nil.
func (h *head) over() (err error) {
	wanted := h.wanted.Load()
	now := wanted.Server
	if now.Enabled = h.server.Enabled; now != h.server || wanted.ServerSID(h.node.Cluster) != h.sid || !h.enabled() {
		return errOutdated
	}
	if h.cluster.Session() != h.session {
		return errors.New("the gateway's session with the masters ended; restarting Samba")
	}
	if h.programs.replaced() {
		h.log.Info("Samba's programs were updated; restarting Samba")
		return errOutdated
	}
	if h.version != nil {
		if conflict := h.version.conflict.Load(); conflict != nil {
			return conflict
		}
	}
	for _, c := range h.daemons {
		err = cmp.Or(err, c.ended())
	}
	for _, m := range h.mounts {
		err = cmp.Or(err, m.ended())
	}
	return err
}

// watch keeps what is wanted in force, and says whether all answer.
func (h *head) watch(ctx context.Context) error {
	var lacks error
	var applied time.Time
	for silent := time.Duration(0); ctx.Err() == nil; {
		if err := h.over(); err != nil {
			return err
		}
		if h.wanted.Load().Edition != h.edition || time.Since(applied) > applyEvery {
			lacks, applied = errors.Join(h.apply(ctx), h.applyNodes(ctx)), time.Now()
		}
		asked := time.Now()
		err := h.probe(ctx, min(probeMax, max(againMax, silentMax-silent)))
		if silent += time.Since(asked) + probeEvery; err == nil {
			silent = 0
		} else if ctx.Err() != nil || errors.Is(err, errHangs) || silent > silentMax {
			return err
		}
		useless := len(h.shares) == 0 && lacks != nil
		h.say(state.SMBHead{Serves: err == nil && !useless, Accounts: h.accounts, Edition: h.edition, SambaVersion: h.build.Version}, cmp.Or(err, lacks))
		select {
		case <-time.After(probeEvery):
		case <-h.changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (h *head) probe(ctx context.Context, patience time.Duration) error {
	all := slices.Clone(h.probes)
	for _, m := range h.mounts {
		all = append(all, m.answers)
	}
	for _, answers := range all {
		ctx, cancel := context.WithTimeout(ctx, patience)
		err := answers(ctx)
		if cancel(); err != nil {
			return err
		}
	}
	return nil
}

// stop ends all children, each before those that it needs.
func (h *head) stop() {
	for _, c := range slices.Backward(h.daemons) {
		c.stop()
	}
	if h.version != nil {
		h.version.release()
	}
	var mounts sync.WaitGroup
	for _, m := range h.mounts {
		mounts.Go(m.stop)
	}
	mounts.Wait()
	if h.claim != nil {
		for name := range h.files {
			_ = os.Remove(name) // or the next instance replaces it
		}
		_ = h.claim.Close() // nothing was written
	}
}

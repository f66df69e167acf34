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
type instance struct {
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

func newInstance(s *Service) *instance {
	wanted := s.wanted.Load()
	return &instance{
		Service: s, session: s.cluster.Session(), server: wanted.Server, sid: wanted.ServerSID(s.node.Cluster),
		mounts: map[string]*mount{}, files: map[string]string{}, admitted: map[string]uint32{}, protected: map[string]admin.Share{},
	}
}

// run serves, and returns why it does no more.
func (in *instance) run(ctx context.Context) (err error) {
	if err := in.inspectSamba(ctx); err != nil {
		return err
	}
	if in.claim, err = claimMachine(ctx, in.build, in.server.Realm != ""); err != nil {
		return err
	}
	if err := in.claimVersion(ctx); err != nil {
		return err
	}
	if err := in.prepare(ctx); err != nil {
		return err
	}
	if err := in.start(ctx, "ctdbd", ctdbAnswers, withCTDBConfig("ctdbd", "--interactive")...); err != nil {
		return err
	}
	if err := in.apply(ctx); in.files[confFile] == "" || in.files[usersFile] == "" {
		return err // what else is lacking, watch tells
	}
	if err := in.setSID(ctx); err != nil {
		return err
	}
	if in.server.Realm != "" {
		if err := in.startSamba(ctx, "winbindd", winbindAnswers); err != nil {
			return err
		}
	}
	if err := in.startSamba(ctx, "smbd", smbdAnswers); err != nil {
		return err
	}
	if err := in.awaitStart(ctx, smbdOpensShare); err != nil {
		return err
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	share := new(shareProbe)
	in.probes = append(in.probes, share.result)
	tasks.Go(func() { share.run(ctx) })
	tasks.Go(func() { in.watchUnauthenticated(ctx) })
	return in.watch(ctx)
}

// setSID waits for CTDB's recoveries. An instance that gave up would cause another recovery for the other gateways.
func (in *instance) setSID(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	_, err := output(command(ctx, "net", "-s", confFile, "setlocalsid", in.sid))
	return err
}

// prepare makes the gateway one of CTDB's nodes, and writes what the daemons read.
func (in *instance) prepare(ctx context.Context) error {
	addr, err := in.enrol(ctx)
	if err != nil {
		return err
	}
	state, err := filepath.Abs(filepath.Join(in.node.Data, "smb"))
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
	nodes := in.wanted.Load().Nodes
	in.nodes = len(nodes)
	return cmp.Or(err, os.Symlink(self, selfLink),
		openDirs(filepath.Dir(winbindSocket), barredDir, runDir+"/lock", runDir+"/cache", runDir+"/state"),
		openDirs(ctdbRunDirs(in.build)...),
		in.writeProbeShare(),
		in.write(runDir+"/secret", string(in.secret()), 0o600),
		in.write(clientFile, string(config.NodeClientText(in.node.Cluster, in.node.Masters, "secret", "", in.node.Data)), 0o600),
		in.write(ctdbDir+"/ctdb.conf", ctdbConf(addr, state), 0o600),
		in.write(ctdbDir+"/ctdb.tunables", tunables, 0o600),
		os.Symlink("/bin/true", ctdbDir+"/notify.sh"),
		in.writeNodes(nodes))
}

// start starts a daemon and waits until it answers.
func (in *instance) start(ctx context.Context, name string, answers func(context.Context) error, args ...string) error {
	var log io.Writer = os.Stderr
	if name == "smbd" {
		log = &guesses{dir: barredDir, out: log, log: in.log, by: map[netip.Addr]*guesser{}}
	}
	c, err := spawn(name, syscall.SIGKILL, log, args...)
	if err != nil {
		return err
	}
	in.daemons, in.probes = append(in.daemons, c), append(in.probes, answers)
	return in.awaitStart(ctx, answers)
}

// awaitStart waits until a probe succeeds for the first time.
func (in *instance) awaitStart(ctx context.Context, answers func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startMax)
	defer cancel()
	return await(ctx, func() error {
		if len(in.wanted.Load().Nodes) != in.nodes {
			return errOutdated
		}
		return in.over()
	}, answers)
}

func (in *instance) startSamba(ctx context.Context, name string, answers func(context.Context) error) error {
	// When memory runs out these are to go before the node, which is protected.
	return in.start(ctx, name, answers, "sh", "-c", `echo 0 >/proc/self/oom_score_adj; exec "$0" "$@"`,
		name, "--foreground", "--no-process-group", "--debug-stdout", "--configfile="+confFile)
}

// over returns the reason why the instance must end, or nil.
func (in *instance) over() (err error) {
	wanted := in.wanted.Load()
	now := wanted.Server
	if now.Enabled = in.server.Enabled; now != in.server || wanted.ServerSID(in.node.Cluster) != in.sid || !in.enabled() {
		return errOutdated
	}
	if in.cluster.Session() != in.session {
		return errors.New("the gateway's session with the masters ended; restarting Samba")
	}
	if in.programs.replaced() {
		in.log.Info("Samba's programs were updated; restarting Samba")
		return errOutdated
	}
	if in.version != nil {
		if conflict := in.version.conflict.Load(); conflict != nil {
			return conflict
		}
	}
	for _, c := range in.daemons {
		err = cmp.Or(err, c.ended())
	}
	for _, m := range in.mounts {
		err = cmp.Or(err, m.ended())
	}
	return err
}

// watch keeps what is wanted in force, and says whether all answer.
func (in *instance) watch(ctx context.Context) error {
	var lacks error
	var applied time.Time
	for silent := time.Duration(0); ctx.Err() == nil; {
		if err := in.over(); err != nil {
			return err
		}
		if in.wanted.Load().Edition != in.edition || time.Since(applied) > applyEvery {
			lacks, applied = errors.Join(in.apply(ctx), in.applyNodes(ctx)), time.Now()
		}
		asked := time.Now()
		err := in.probe(ctx, min(probeMax, max(againMax, silentMax-silent)))
		if silent += time.Since(asked) + probeEvery; err == nil {
			silent = 0
		} else if ctx.Err() != nil || errors.Is(err, errHangs) || silent > silentMax {
			return err
		}
		useless := len(in.shares) == 0 && lacks != nil
		in.say(state.SMBGateway{Serves: err == nil && !useless, Accounts: in.accounts, Edition: in.edition, SambaVersion: in.build.Version}, cmp.Or(err, lacks))
		select {
		case <-time.After(probeEvery):
		case <-in.changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (in *instance) probe(ctx context.Context, patience time.Duration) error {
	all := slices.Clone(in.probes)
	for _, m := range in.mounts {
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
func (in *instance) stop() {
	for _, c := range slices.Backward(in.daemons) {
		c.stop()
	}
	if in.version != nil {
		in.version.release()
	}
	var mounts sync.WaitGroup
	for _, m := range in.mounts {
		mounts.Go(m.stop)
	}
	mounts.Wait()
	if in.claim != nil {
		for name := range in.files {
			_ = os.Remove(name) // or the next instance replaces it
		}
		_ = in.claim.Close() // nothing was written
	}
}

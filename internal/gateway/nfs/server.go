package nfs

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/follow"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/idmap"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc/portmap"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
	"github.com/ashlarfs/ashlar/internal/volume/file"
)

// Cluster gives a server its volumes. Of returns the real one.
type Cluster interface {
	Cluster() ashlar.ClusterID
	// Masters returns the session in which volumes are used.
	Masters() masterconn.Sessions
	// VolumeID returns which volume has a name now.
	VolumeID(ctx context.Context, name string) (ashlar.VolumeID, error)
	// OpenFS returns the view of a volume.
	OpenFS(ctx context.Context, volume string, drop func(ashlar.Inode, uint64, uint64)) (*file.FS, error)
}

// Of returns the Cluster that c is a client of.
func Of(c *client.Client) Cluster { return clientCluster{c} }

type clientCluster struct{ *client.Client }

func (c clientCluster) Masters() masterconn.Sessions { return plumbing.Sessions(c.Client) }

func (c clientCluster) OpenFS(ctx context.Context, volume string, drop func(ashlar.Inode, uint64, uint64)) (*file.FS, error) {
	return plumbing.OpenFS(ctx, c.Client, volume, drop)
}

const (
	// ioMax is the largest READ and WRITE, in bytes.
	ioMax = 1 << 20
	// messageMax is the largest call and answer: a WRITE with what goes around it.
	messageMax = ioMax + 16<<10
)

// Server answers NFS clients. It implements oncrpc.Handler.
type Server struct {
	cluster Cluster
	log     *socket.Log
	slog    *slog.Logger
	meter   *meter.Node
	rpc     *oncrpc.Server
	signer  handleSigner
	scope   string
	fsid    uint64 // of all volumes, with the number of each
	exports atomic.Pointer[exports]
	records *clientstate.Manager
	v3      *server3
	census  census

	// awaitCurrent, unless nil, delays a call while the exports may be out of date.
	awaitCurrent func(context.Context) bool

	delegating delegating

	refusals *socket.Log // has its own rate limit, so that refused mounts do not crowd out errors

	tls      TLS
	kerberos atomic.Pointer[kerberos]
	accounts accounts
	unknown  unknownUsers

	mu      sync.Mutex
	volumes map[ashlar.VolumeID]*file.FS
}

// NewServer returns a server that exports nothing yet. secret is the cluster's.
func NewServer(cluster Cluster, secret []byte, log *slog.Logger) (*Server, error) {
	signer, err := newHandleSigner(secret)
	if err != nil {
		return nil, err
	}
	s := &Server{
		cluster: cluster, log: socket.NewLog(log), refusals: socket.NewLog(log), slog: log, signer: signer, scope: cluster.Cluster().String(),
		records: clientstate.New(cluster.Masters(), log), v3: newServer3(), volumes: map[ashlar.VolumeID]*file.FS{},
		census: census{most: allStatesMax}, accounts: idmap.New(),
	}
	id := cluster.Cluster()
	s.fsid = binary.BigEndian.Uint64(id[:]) | 1 // 0 is what leads to exports
	s.exports.Store(newExports(0, nil))
	s.kerberos.Store(new(kerberos))
	s.startDelegating()
	s.rpc = oncrpc.NewServer(s, messageMax, log)
	return s, nil
}

// Export has directories be served, and no others: what clients had open elsewhere is closed. It returns
// an error for those that can not be served: they may be there later. One that was served and of which
// nothing can be learnt now stays where it was.
func (s *Server) Export(ctx context.Context, list []admin.Export, revision uint64, published ...admin.PublishedDirectory) error {
	was := s.exports.Load()
	var found []*export
	var errs []error
	partial := false
	volumes := map[string]func() (*file.FS, error){} // by the names that they have now
	volume := func(ctx context.Context, name string) (*file.FS, error) {
		if volumes[name] == nil {
			volumes[name] = sync.OnceValues(func() (*file.FS, error) { return s.volume(ctx, name) })
		}
		return volumes[name]()
	}
	bound := map[place]bool{}
	for _, e := range list {
		bound[place{e.Directory.Volume, e.Directory.Inode}] = true
	}
	for _, e := range list {
		x := &export{Export: e}
		found = append(found, x)
		fs, err := volume(ctx, e.Volume)
		if err == nil {
			err = x.resolve(ctx, fs, bound)
		}
		if err == nil {
			continue
		}
		errs = append(errs, ashlar.E("export", ashlar.KindOf(err), e.Source(), err))
		if old := was.find(e.Source()); old != nil && !follow.Gone(err) {
			x.keepDirectory(old)
		} else {
			x.broken, partial = follow.Gone(err), partial || !follow.Gone(err)
		}
	}
	now := newExports(revision, found)
	publications, err := resolvePublished(ctx, published, was, volume)
	now.publish(publications)
	errs, partial = append(errs, err), partial || err != nil
	now.partial = partial
	s.exports.Store(now)
	for _, rec := range s.records.Records() {
		if l, is := rec.State.(*client4); is && !partial && rec.Join() {
			errs = append(errs, l.closeUnexported(ctx, now), s.revokeUnexported(ctx, l.now.Load(), now))
			rec.Part()
		}
	}
	return errors.Join(errs...)
}

// volume returns the volume that has a name now. Each is opened once.
func (s *Server) volume(ctx context.Context, name string) (*file.FS, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id, err := s.cluster.VolumeID(ctx, name)
	if err != nil {
		return nil, err
	}
	if fs := s.volumes[id]; fs != nil {
		return fs, nil
	}
	fs, err := s.cluster.OpenFS(ctx, name, nil) // without caches above nothing is changed before the masters know
	if err != nil {
		return nil, err
	}
	if id = fs.Volume().ID; s.volumes[id] == nil { // otherwise the name has passed to another meanwhile
		fs.ShowTimesRemotely()
		s.volumes[id] = fs
		s.records.Attach(fs)
	}
	return s.volumes[id], nil
}

// Listen serves clients of a listener until ctx ends, and closes it.
func (s *Server) Listen(ctx context.Context, ln net.Listener) error { return s.rpc.Serve(ctx, ln) }

// Close leaves all clients to other gateways, and syncs the data that they have not committed.
func (s *Server) Close(ctx context.Context) {
	leaving, cancel := context.WithTimeout(ctx, closeMax)
	defer cancel()
	s.records.Close(leaving)
	s.delegating.stop()
	s.v3.callbacks.close()

	syncing, cancel := context.WithTimeout(ctx, syncMax)
	defer cancel()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fs := range s.volumes {
		if err := fs.Sync(syncing); err != nil {
			s.slog.Warn("cannot sync uncommitted NFS writes before stopping; clients will send them again", "volume", fs.Volume().Name, "err", err)
		}
	}
}

func (s *Server) Epoch() uint64 { return s.records.Epoch() }

func (s *Server) Serve(ctx context.Context, call *oncrpc.Call, args *xdr.Reader, results *xdr.Writer) oncrpc.Status {
	if st := portmap.Match(s.programs(), call, results); st != oncrpc.Success || call.Procedure == procNull {
		return st
	}
	if s.awaitCurrent != nil && !s.awaitCurrent(ctx) {
		return oncrpc.HangUp
	}
	c := compound{request: request{s: s, ctx: ctx, call: call, r: args, w: results, exports: s.exports.Load()}}
	switch {
	case c.keyRefused():
		return oncrpc.Denied
	case call.Program != program || call.Version != version:
		return c.counted(c.serve3)
	case call.Procedure != procCompound:
		return oncrpc.NoProcedure
	}
	return c.counted(c.run)
}

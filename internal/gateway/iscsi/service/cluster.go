package service

import (
	"context"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/plumbing"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// snapshotLock begins the names of the locks of snapshots: one gateway has each, as it
// has images, so that there is one that knows who has reserved what.
const snapshotLock = "snapshot/"

// giveTimeout bounds the wait for a lock to be given up; that goes on otherwise.
const giveTimeout = 3 * time.Second

// Of returns what a gateway needs of the cluster that c is a client of. c is the
// gateway's alone.
func Of(c *client.Client) Cluster { return session{c, plumbing.Wire(c.Admin())} }

type session struct {
	*client.Client
	conn *adminconn.Conn
}

func (s session) Ask(ctx context.Context, addr string, m, reply wire.Message) error {
	return s.conn.Ask(ctx, addr, m, reply)
}

func (s session) WatchDocumentNames(ctx context.Context, prefix string, revision uint64) (*wire.DocumentNames, error) {
	return s.conn.WatchDocumentNames(ctx, prefix, revision)
}

func (s session) OpenTargetSecret(ctx context.Context, record string, encrypted []byte) ([]byte, error) {
	return s.conn.DecryptTargetSecret(ctx, record, encrypted)
}

func (s session) Share(ctx context.Context, name string) (func(), error) {
	l, err := s.Lock(ctx, name, client.PR)
	if err != nil {
		return nil, err
	}
	return func() { unlock(l) }, nil
}

func (s session) Incarnation() uint64 { return uint64(s.Session()) }

func (s session) Own(ctx context.Context, name string) (<-chan struct{}, func(), error) {
	l, err := s.Lock(ctx, state.GatewayLocks+name, client.EX)
	if err != nil {
		return nil, nil, err
	}
	return l.Lost(), func() { unlock(l) }, nil
}

// powerLock is held by a gateway while it checks whether other gateways are running.
const powerLock = "gateways"

func (s session) Others(ctx context.Context, name string) (others []string, release func(), err error) {
	l, err := s.Lock(ctx, powerLock, client.EX)
	if err != nil {
		return nil, nil, err
	}
	all, err := s.Locks(ctx)
	if err != nil {
		unlock(l)
		return nil, nil, err
	}
	for i := range all {
		if o, ok := strings.CutPrefix(all[i].Name, state.GatewayLocks); ok && o != name && !all[i].Waiting {
			others = append(others, o)
		}
	}
	return others, func() { unlock(l) }, nil
}

func unlock(l *client.Lock) {
	ctx, cancel := context.WithTimeout(context.Background(), giveTimeout)
	defer cancel()
	_ = l.Unlock(ctx) // it goes on otherwise
}

func (s session) PutIn(ctx context.Context, incarnation uint64, docs ...ashlar.Document) error {
	return s.PutDocumentsIn(ctx, ashlar.SessionID(incarnation), docs...)
}

func (s session) Describe(ctx context.Context, source string) (About, error) {
	i, err := s.SourceInfo(ctx, source)
	if err != nil {
		return About{}, err
	}
	return About{UUID: i.UUID, Size: i.Size, BlockSize: i.BlockSize}, nil
}

func (s session) Open(ctx context.Context, source, uuid string, readOnly bool) (Image, error) {
	if !readOnly {
		i, err := s.OpenImage(ctx, source, client.OpenImage{Wait: true, UUID: uuid, Remote: true})
		if err != nil {
			return nil, err
		}
		return i, nil
	}
	l, err := s.Lock(ctx, snapshotLock+uuid, client.EX)
	if err != nil {
		return nil, err
	}
	i, err := s.OpenImage(ctx, source, client.OpenImage{ReadOnly: true, UUID: uuid})
	if err != nil {
		unlock(l)
		return nil, err
	}
	return snapshot{i, l}, nil
}

func (s session) OpenDelegated(ctx context.Context, source, uuid string) (Image, error) {
	i, err := s.OpenImage(ctx, source, client.OpenImage{ReadOnly: true, UUID: uuid})
	if err != nil {
		return nil, err
	}
	return i, nil
}

// snapshot is an open snapshot.
type snapshot struct {
	*client.Image
	lock *client.Lock
}

func (s snapshot) Close(ctx context.Context) error {
	defer unlock(s.lock)
	return s.Image.Close(ctx)
}

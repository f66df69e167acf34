package service

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/sys/clock"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// published tracks the iSCSI sessions of published images (admin.Conn.PublishImage). A gateway reads the
// record of such an image at the login, and the session itself owns the image. The other gateways
// are not involved, so no work depends on the number of published images.
type published struct {
	watching sync.Once

	mu       sync.Mutex
	sessions map[string]map[*imageSession]bool // by the name of the record
}

func (p *published) add(x *imageSession) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sessions == nil {
		p.sessions = map[string]map[*imageSession]bool{}
	}
	if p.sessions[x.record] == nil {
		p.sessions[x.record] = map[*imageSession]bool{}
	}
	p.sessions[x.record][x] = true
}

func (p *published) remove(x *imageSession) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if delete(p.sessions[x.record], x); len(p.sessions[x.record]) == 0 {
		delete(p.sessions, x.record)
	}
}

// nexus returns the nexus of an iSCSI session, or nil if the session has no published image open.
func (p *published) nexus(o *iscsi.Session) *scsi.Nexus {
	image, ok := state.PublishedImage(o.Target)
	if !ok {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for x := range p.sessions[state.PublicationDocument(image)] {
		if n := x.nexus.Load(); n != nil && n.ID() == nexusOf(o) {
			return n
		}
	}
	return nil
}

// watch notifies the sessions whose records change, until ctx ends.
func (p *published) watch(ctx context.Context, c Cluster) {
	for revision := uint64(0); ctx.Err() == nil; {
		changed, err := c.WatchDocumentNames(ctx, wire.ImageTargetDocuments, revision)
		if err != nil {
			clock.Sleep(ctx, clock.Real, againAfter)
			continue
		}
		revision = changed.Revision
		p.mu.Lock()
		if changed.All {
			for name := range p.sessions {
				changed.Names = append(changed.Names, name)
			}
		}
		for _, name := range changed.Names {
			for x := range p.sessions[name] {
				x.notify()
			}
		}
		p.mu.Unlock()
	}
}

// awaitClosed gives the ended sessions time to sync and release their images.
func (p *published) awaitClosed() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	for ctx.Err() == nil {
		p.mu.Lock()
		left := len(p.sessions)
		p.mu.Unlock()
		if left == 0 {
			return
		}
		clock.Sleep(ctx, clock.Real, lookAgain)
	}
}

// accessPublished is directory.Access for a name that no configured target has.
func (s *serving) accessPublished(ctx context.Context, name string, who *iscsi.Initiator) (*iscsi.Access, error) {
	image, ok := state.PublishedImage(name)
	if !ok {
		return nil, noTarget(name)
	}
	p, err := state.FindPublication(ctx, s.docs, image)
	switch {
	case err != nil:
		return nil, ashlar.E("login", ashlar.NotReady, name, err)
	case p.Revoked || p.Initiator != who.Name:
		return nil, noTarget(name)
	case s.view.closed():
		return nil, ashlar.E("login", ashlar.NotReady, name, errDrained)
	}
	x := &imageSession{s: s, publication: p, record: state.PublicationDocument(image), changed: make(chan struct{}, 1)}
	secret, err := s.conf.Cluster.OpenTargetSecret(ctx, x.record, p.Encrypted)
	if err != nil {
		return nil, ashlar.E("login", ashlar.NotReady, name, err)
	}
	return &iscsi.Access{
		Group: s.view.tag(who.To.Addr(), s.view.port), In: []iscsi.Account{{Name: p.UUID, Secret: secret}},
		SessionsMax: publishedLoginsMax, Open: x.start,
		Admit:   func(_ [8]byte, n int) time.Duration { return x.image.Throttle(n) },
		Backlog: func([8]byte) time.Duration { return x.image.Backlog() },
	}, nil
}

// publishedLoginsMax limits the session of a published image and the logins that wait for its end.
const publishedLoginsMax = 4

var errDrained = errors.New("this gateway is drained or stopping")

package master

import (
	"strings"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// gatewaySessions implements nfs.Sessions.
type gatewaySessions struct{ l *lead }

func (g gatewaySessions) MarkRecalling(o *wire.Operation) error {
	return g.l.admitted(o, func() { g.l.sessions[o.Session].recalls = true })
}

func (g gatewaySessions) AllRecalling(prefix string) bool {
	g.l.sessMu.Lock()
	defer g.l.sessMu.Unlock()
	for _, s := range g.l.sessions {
		if s.key == 0 && s.hello && !s.losing && !s.recalls && strings.HasPrefix(s.name, prefix) {
			return false
		}
	}
	return true
}

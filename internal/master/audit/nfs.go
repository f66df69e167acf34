package audit

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// displaced is Before for a machine that may have taken over the name of another NFS 4 client.
func displaced(log event.Log, id ashlar.SessionID, m *wire.LabelTenant) func(wire.Message) error {
	was, err := meta.Tenants(log.Tx).Get(id)
	return func(wire.Message) error {
		if err != nil || !m.Displaced {
			return err
		}
		_, address, _ := strings.Cut(was.Label, " ")
		_, name, _ := strings.Cut(was.Name, "/")
		log.Source = event.Programs // any NFS client can cause the event
		return log.Add(wire.Event{
			Kind: wire.EventClient, Subject: m.Label,
			What:  fmt.Sprintf("took over the NFS client name %q from %s, which lost its locks and open files", wire.Clip(name, valueMax), address),
			Cause: "two machines use one name; if both are running, give each a unique host name or nfs4_unique_id, and mount again",
		})
	}
}

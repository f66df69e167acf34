package audit

import (
	"fmt"
	"strings"

	"github.com/ashlarfs/ashlar/internal/master/meta"
	"github.com/ashlarfs/ashlar/internal/master/meta/event"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Displaced is the Rule for wire.LabelNFSClient. A machine may have taken over the name of another NFS 4 client.
func Displaced(log event.Log, _ *wire.Principal, o *wire.Operation) func(wire.Message) error {
	m := o.Body.(*wire.LabelNFSClient)
	was, err := meta.NFSClients(log.Tx).Get(o.For.ID)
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

// Evicted is the Rule for wire.ClearNFSClient.
func Evicted(log event.Log, by *wire.Principal, o *wire.Operation) func(wire.Message) error {
	t, err := meta.NFSClients(log.Tx).Get(o.For.ID)
	return func(reply wire.Message) error {
		if gone, ok := reply.(*wire.NFSClientAnswer); err != nil || isOwn(by, log.By.Host) || !ok || !gone.Yes {
			return err
		}
		return log.Add(wire.Event{Kind: wire.EventClient, Subject: t.Label, What: "evicted from " + t.At + ": its locks were released"})
	}
}

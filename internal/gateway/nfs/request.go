package nfs

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/clientstate"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/oncrpc"
	"github.com/ashlarfs/ashlar/internal/gateway/nfs/xdr"
	"github.com/ashlarfs/ashlar/internal/sys/meter"
)

// request is what a call has in every version of the protocol.
type request struct {
	s       *Server
	ctx     context.Context
	call    *oncrpc.Call
	r       *xdr.Reader
	w       *xdr.Writer
	exports *exports
	cur     node         // the file that it is about
	claimed ashlar.Cred  // by AUTH_SYS
	managed *ashlar.Cred // the same with the groups of its account, once they are looked up

	record    *clientstate.Record  // once it is admitted
	progress  clientstate.Progress // which call it is, and what was done for it, here or elsewhere
	operation uint8                // which of its operations is carried out
	unsure    bool                 // it is not known what became of it

	did meter.Request

	// known is the export that was last asked for, with what the client may do in it.
	known struct {
		export *export
		rule   *admin.ExportRule
	}
}

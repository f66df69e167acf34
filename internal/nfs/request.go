package nfs

import (
	"context"

	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/oncrpc"
	"github.com/ashlarfs/ashlar/internal/xdr"
)

// request is what a call has in every version of the protocol.
type request struct {
	s       *Server
	ctx     context.Context
	call    *oncrpc.Call
	r       *xdr.Reader
	w       *xdr.Writer
	exports *exports
	cur     node // the file that it is about

	// known is the export that was last asked for, with what the client may do in it.
	known struct {
		export *export
		rule   *client.ExportRule
	}
}

package client

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/transport/adminconn"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (c *Client) Documents(ctx context.Context, prefix string) (docs []ashlar.Document, revision uint64, err error) {
	return c.adminConn().Documents(ctx, prefix)
}

// Document returns the document with the given name. Its Version is 0 if it does not exist.
func (c *Client) Document(ctx context.Context, name string) (ashlar.Document, error) {
	return state.Find(ctx, c, name)
}

func (c *Client) PutDocuments(ctx context.Context, docs ...ashlar.Document) error {
	return c.adminConn().PutDocuments(ctx, docs...)
}

// PutDocumentsIn is like [Client.PutDocuments], but writes only in the given session. If that
// session has ended, it writes nothing and fails with [ashlar.NoSession].
func (c *Client) PutDocumentsIn(ctx context.Context, session ashlar.SessionID, docs ...ashlar.Document) error {
	return c.meta.DoIn(ctx, session, ashlar.Cred{Checked: true}, adminconn.PutMessage(docs), &wire.DocumentsReply{})
}

func (c *Client) WatchDocuments(ctx context.Context, prefix string, revision uint64) (uint64, error) {
	return c.adminConn().WatchDocuments(ctx, prefix, revision)
}

package console

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/activity"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/sys/socket"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Config is what a console is made of.
type Config struct {
	Node      activity.Peer // at which it is
	ClusterID string
	Version   string
	ReadOnly  bool
	Conn      *admin.Conn // its requests need no timeout
	Commands  Commands
	Gate      *access.Gate
	Logger    *slog.Logger
	// Record adds an action of the user by to the event log, or without a leader to the node's log.
	// It must not wait.
	Record func(by string, e wire.Event)
}

// Console is an http.Handler of all pages.
type Console struct {
	conf     Config
	ctx      context.Context // of what outlives a request
	handler  http.Handler
	refusals *socket.Log

	answers memo
	jobs    jobs
	last    atomic.Pointer[clusterState]

	backupKeys backupKeys
	listings   chan struct{} // has an element for each directory that is being read

	eventsMu sync.Mutex
	events   eventTail
}

// New returns a console. What it has begun is canceled with ctx.
func New(ctx context.Context, conf Config) *Console {
	c := &Console{conf: conf, ctx: ctx, refusals: socket.NewLog(conf.Logger), listings: make(chan struct{}, listingsMax)}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /static/{file}", serveStatic)
	mux.HandleFunc("GET /sign-in", c.showSignIn)
	mux.HandleFunc("POST /sign-in", c.signIn)
	mux.Handle("POST /sign-out", c.signedIn((*pageView).signOut))
	mux.Handle("POST /theme", c.signedIn((*pageView).setTheme))
	for _, p := range pages {
		pattern := p.Path
		if pattern == "/" {
			pattern = "/{$}"
		}
		mux.Handle("GET "+pattern, c.signedIn(func(v *pageView) { v.showPage(p) }))
	}
	mux.Handle("GET /run/{command...}", c.signedIn((*pageView).showForm))
	mux.Handle("POST /run/{command...}", c.signedIn((*pageView).submit))
	mux.Handle("GET /task/{name}", c.signedIn((*pageView).showTask))
	mux.Handle("POST /task/{name}", c.signedIn((*pageView).submitTask))
	mux.Handle("POST "+keyPath, c.signedIn((*pageView).setBackupKey))
	mux.Handle("GET /result/{id}", c.signedIn((*pageView).showResult))
	mux.Handle("POST /result/{id}", c.signedIn((*pageView).submitConfirmation))
	mux.Handle("GET /banner", c.signedIn((*pageView).showBanner))
	mux.Handle("GET /", c.signedIn(func(v *pageView) { v.refuse(http.StatusNotFound, "There is no such page.") }))
	c.handler = http.NewCrossOriginProtection().Handler(mux)
	return c
}

// formMax is the largest form, in bytes.
const formMax = 64 << 10

// policy has a browser run and load nothing but the console's own files.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !private(w, r) {
		return
	}
	h := w.Header()
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	limit := int64(formMax)
	if uploads(r) {
		limit = uploadMax
	}
	http.MaxBytesHandler(c.handler, limit).ServeHTTP(w, r)
}

func (c *Console) readOnly() bool { return c.conf.ReadOnly || c.conf.Gate.State().ReadOnly }

// Package profile serves the pprof endpoint of a node or a mount.
package profile

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/ashlarfs/ashlar/internal/sys/socket"
)

// The limits are small, because one person at a time uses the endpoint.
const (
	connectionsMax = 16
	headerBytesMax = 16 << 10
	symbolBytesMax = 1 << 20
	readTimeout    = 10 * time.Second
	writeTimeout   = time.Minute // package pprof adds the duration of the profile
)

// Serve serves net/http/pprof on ln until ctx ends.
func Serve(ctx context.Context, ln net.Listener, log *slog.Logger) {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.Handle("/debug/pprof/symbol", http.MaxBytesHandler(http.HandlerFunc(pprof.Symbol), symbolBytesMax))
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	s := &http.Server{Handler: mux, ReadTimeout: readTimeout, WriteTimeout: writeTimeout, MaxHeaderBytes: headerBytesMax}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	err := socket.NewAcceptor(connectionsMax, connectionsMax, socket.NewLog(log)).ServeHTTP(ctx, ln, s)
	if !errors.Is(err, http.ErrServerClosed) {
		log.Error("the profiling endpoint failed and has stopped", "err", err)
	}
}

package cli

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

// The limits of a profiling endpoint: it is for one person at a time.
const (
	profileReaders = 16
	profileHeaders = 16 << 10
	profileSymbols = 1 << 20
	profileRequest = 10 * time.Second
	profileAnswer  = time.Minute // package pprof adds the time that a profile is taken for
)

// profiles serves net/http/pprof until ctx ends.
func profiles(ctx context.Context, ln net.Listener, log *slog.Logger) {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.Handle("/debug/pprof/symbol", http.MaxBytesHandler(http.HandlerFunc(pprof.Symbol), profileSymbols))
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	s := &http.Server{Handler: mux, ReadTimeout: profileRequest, WriteTimeout: profileAnswer, MaxHeaderBytes: profileHeaders}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	err := socket.NewAcceptor(profileReaders, profileReaders, socket.NewLog(log)).ServeHTTP(ctx, ln, s)
	if !errors.Is(err, http.ErrServerClosed) {
		log.Error("profiling endpoint ended", "err", err)
	}
}

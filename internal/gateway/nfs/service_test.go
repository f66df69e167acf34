package nfs

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client/documenttest"
	"github.com/ashlarfs/ashlar/internal/volume/file/filetest"
)

func TestAnAddressThatIsTakenIsToldOnce(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	var log bytes.Buffer
	r := &service{Config: Config{
		Documents: new(documenttest.Memory),
		Network:   fixed{}, Listen: taken.Addr().String(), Secret: []byte("secret"), Logger: slog.New(slog.NewTextHandler(&log, nil)),
		Dial: func(context.Context) (Cluster, func(), error) { return newMemory(t, filetest.New()), func() {}, nil },
	}}
	defer r.close()
	for range 3 {
		if err := r.serve(t.Context(), []admin.Export{exportOf("main", "/", "/main")}, 1); err != nil {
			t.Fatal(err)
		}
	}
	if n := bytes.Count(log.Bytes(), []byte("level=WARN")); n != 1 {
		t.Errorf("%d warnings:\n%s", n, &log)
	}
}

// Command iscsimem serves logical units in memory over iSCSI, without a cluster
// behind them: to run other people's conformance suites and load generators against
// the transport and the device server alone. LUN 1 has blocks of 512 bytes, LUN 2
// of 4096. It ends when its standard input does.
//
//	sleep 60 | go run ./test/bench/iscsimem -listen 127.0.0.1:3261
//	iscsi-test-cu -t ALL.iSCSIcmdsn iscsi://127.0.0.1:3261/iqn.2026-01.org.example:memory/1
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	_ "net/http/pprof" // only with -pprof
	"os"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/internal/gateway/iscsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi"
	"github.com/ashlarfs/ashlar/internal/gateway/iscsi/scsi/scsitest"
	"github.com/ashlarfs/ashlar/test/harness"
)

const name = "iqn.2026-01.org.example:memory"

// one is a directory with one target for everybody.
type one struct {
	target *scsi.Target
	addr   string
	in     []iscsi.Account
	out    *iscsi.Account
}

func (o one) Discover(context.Context, *iscsi.Initiator) ([]iscsi.Listed, error) {
	return []iscsi.Listed{{Name: name, Portals: []iscsi.Portal{{Addr: o.addr, Group: 1}}}}, nil
}

func (o one) DiscoveryAccounts(context.Context) ([]iscsi.Account, *iscsi.Account, error) {
	return nil, nil, nil
}

func (o one) Access(context.Context, string, *iscsi.Initiator) (*iscsi.Access, error) {
	return &iscsi.Access{Group: 1, In: o.in, Out: o.out, Open: o.target.Open}, nil
}

func main() {
	listen := flag.String("listen", "127.0.0.1:3261", "address")
	size := flag.Uint64("size", 256<<20, "bytes of each logical unit")
	latency := flag.Duration("latency", 0, "how long every read and write takes at least")
	in := flag.String("in", "", "NAME:SECRET that initiators have to know")
	out := flag.String("out", "", "NAME:SECRET that the target proves")
	prof := flag.String("pprof", "", "address for profiles")
	flag.Parse()
	var d one
	if a := account(*in); a != nil {
		d.in = append(d.in, *a)
	}
	d.out = account(*out)
	if err := run(d, *listen, *size, *latency, *prof); err != nil {
		log.Fatal(err)
	}
}

func account(s string) *iscsi.Account {
	name, secret, ok := strings.Cut(s, ":")
	if !ok {
		return nil
	}
	return &iscsi.Account{Name: name, Secret: []byte(secret)}
}

func run(d one, listen string, size uint64, latency time.Duration, prof string) error {
	target := scsi.NewTarget(name)
	for lun, block := range map[uint16]uint32{1: 512, 2: 4096} {
		memory := scsitest.New(size, block)
		if latency > 0 {
			memory.Before = func(ctx context.Context, _ string) error {
				harness.Elapse(ctx, latency)
				return nil
			}
		}
		u, err := scsi.NewUnit(context.Background(), scsi.Config{ID: uint64(lun), Thin: true}, memory)
		if err != nil {
			return err
		}
		if err := target.AddUnit(lun, u); err != nil {
			return err
		}
	}
	if prof != "" {
		go func() { log.Print(http.ListenAndServe(prof, nil)) }()
	}
	ln, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	d.target, d.addr = target, ln.Addr().String()
	s := iscsi.NewServer(d, iscsi.Options{Log: slog.New(slog.NewTextHandler(os.Stderr, nil))})
	fmt.Printf("iscsi://%s/%s\n", ln.Addr(), name)
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	_ = s.Serve(ctx, ln) // it ends with ctx
	s.Close()
	return nil
}

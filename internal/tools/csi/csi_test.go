package csi

import (
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"math"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/ashlarfs/ashlar/admin"
)

// parameters parses NAME=VALUE pairs.
func parameters(text string) map[string]string {
	m := map[string]string{}
	for _, pair := range strings.Fields(text) {
		name, value, _ := strings.Cut(pair, "=")
		m[name] = value
	}
	return m
}

func capability(fsType string) *spec.VolumeCapability {
	return &spec.VolumeCapability{
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{FsType: fsType}},
		AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
	}
}

func claim(name, class string, size int64) *spec.CreateVolumeRequest {
	return &spec.CreateVolumeRequest{
		Name: name, Parameters: parameters(class), CapacityRange: &spec.CapacityRange{RequiredBytes: size}, VolumeCapabilities: []*spec.VolumeCapability{capability("")},
	}
}

func wantError(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	if status.Code(err) != code || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, code, text)
	}
}

func TestABadParameterIsNamed(t *testing.T) {
	c := NewController(nil, nil, nil, nil)
	for class, name := range map[string]string{
		"": "kind", "kind=file": "kind", "kind=block poool=a": "poool", "kind=block volume=a": "volume", "kind=block pool=": "pool",
		"kind=block pool=a/b": "pool", "kind=block blockSize=1024": "blockSize", "kind=block iops=-1": "iops", "kind=block iops=2000000000": "iops",
		"kind=block bandwidth=fast": "bandwidth", "kind=shared": "volume", "kind=shared volume=.images.default": "volume",
		"kind=shared volume=a uid=root": "uid", "kind=shared volume=a gid=": "gid", "kind=shared volume=a mode=999": "mode",
	} {
		_, err := c.CreateVolume(t.Context(), claim("a", class, 1))
		wantError(t, err, codes.InvalidArgument, `"`+name+`"`)
	}
	_, err := c.CreateVolume(t.Context(), claim("a", "kind=block csi.storage.k8s.io/pvc/name=a", 1))
	wantError(t, err, codes.FailedPrecondition, "--portal")

	many := capability("")
	many.AccessMode.Mode = spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER
	wantError(t, checkCapabilities(kindBlock, many), codes.InvalidArgument, "access mode")
	wantError(t, checkCapabilities(kindBlock, capability("btrfs")), codes.InvalidArgument, "fstype")
	wantError(t, checkCapabilities(kindShared, capability("ext4")), codes.InvalidArgument, "fstype")
}

func TestAnAbandonedCallFinishesBeforeTheNextOneStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, finish, started := &Server{Logger: slog.New(slog.DiscardHandler)}, make(chan struct{}), 0
		call := func(req any) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := s.intercept(ctx, req, &grpc.UnaryServerInfo{}, func(ctx context.Context, _ any) (any, error) {
				started++
				<-finish
				return nil, ctx.Err()
			})
			return err
		}
		first := make(chan error)
		go func() { first <- call(claim("a", "", 1)) }()
		synctest.Wait()
		remove := &spec.DeleteVolumeRequest{VolumeId: "block/default/csi-a"}
		wantError(t, call(remove), codes.Aborted, "csi-a")
		synctest.Wait()
		close(finish)
		if err := <-first; err != nil || call(remove) != nil || started != 2 {
			t.Errorf("the first call returned %v, and %d calls started", err, started)
		}
	})
}

func lbaStatus(lba uint64, blocks uint32, state byte) []byte {
	be := binary.BigEndian
	return append(be.AppendUint32(be.AppendUint64(make([]byte, 8), lba), blocks), state, 0, 0, 0)
}

func TestADiskIsBlankOnlyIfEveryBlockIsReportedDeallocated(t *testing.T) {
	for name, last := range map[string][]byte{
		"blank": lbaStatus(9, 1, 1), "mapped": lbaStatus(9, 1, 0), "unknown": lbaStatus(9, 1, 4), "another block": lbaStatus(8, 1, 1),
		"no progress": lbaStatus(9, 0, 1), "short": {0}, "failed": nil,
	} {
		blank, _ := allDeallocated(10, func(lba uint64) ([]byte, error) {
			if lba == 0 {
				return lbaStatus(0, 9, 1), nil
			} else if last == nil {
				return lbaStatus(9, 1, 1), io.EOF
			}
			return last, nil
		})
		if blank != (name == "blank") {
			t.Errorf("%s: blank is %v", name, blank)
		}
	}
}

func FuzzText(f *testing.F) {
	for _, s := range []string{"shared/main/..", "shared/main/.deleted", "block/default/a@b", "block/a/b", "kind=shared volume=a mode=2770", "[fd00::1]", "Ü/", string(lbaStatus(0, 9, 1))} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		parseClass(parameters(s))
		allDeallocated(10, func(uint64) ([]byte, error) { return []byte(s), nil })
		if h, ok := parseHandle(s); ok && (h.String() != s || path.Dir(h.dir()) != homeDir || h.dir() == deletedDir || strings.ContainsAny(s, "@:~")) {
			t.Errorf("%q is accepted as an ID", s)
		}
		if _, err := parseVolumeID("block/a/" + storedName(volumePrefix, s)); err != nil {
			t.Error(err)
		}
		if name, err := admin.ParseISCSIName(storedName(nodePrefix, s)); name != storedName(nodePrefix, s) {
			t.Errorf("the initiator name becomes %q: %v", name, err)
		}
		if server, err := ParseNFSServer(s); err == nil && !strings.Contains(server, ":") {
			t.Errorf("%q has no port", server)
		}
	})
}

func FuzzSize(f *testing.F) {
	for _, r := range [][2]int64{{0, 0}, {1e9, 0}, {1e9, 1e9}, {math.MaxInt64, 0}, {-1, 0}, {0, -1}} {
		f.Add(r[0], r[1])
	}
	f.Fuzz(func(t *testing.T, required, limit int64) {
		size, err := chooseSize(kindBlock, &spec.CapacityRange{RequiredBytes: required, LimitBytes: limit}, 1)
		if err == nil && (size < max(1, required) || limit != 0 && size > limit || size%sizeUnit != 0) {
			t.Errorf("chose %d bytes", size)
		}
	})
}

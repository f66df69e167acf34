package csi

import (
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/ashlarfs/ashlar/admin"
)

func eachNodeHasItsOwnPathToASharedVolume(t *testing.T, s *site) {
	id := s.create(claim("web", sharedClass, mib))
	h, _ := parseHandle(id)
	publish := func(node string, c *spec.VolumeCapability) (string, error) {
		reply, err := s.ControllerPublishVolume(s.Ctx, &spec.ControllerPublishVolumeRequest{VolumeId: id, NodeId: nodePrefix + node, VolumeCapability: c})
		return reply.GetPublishContext()[keyPath], err
	}
	wantList := func(want string) {
		t.Helper()
		_, rows, _ := strings.Cut(s.Ashlar("export", "published", "list"), "FROM")
		if got := strings.Join(strings.Fields(strings.ReplaceAll(rows, "main:"+h.data(), "")), " "); got != want {
			t.Errorf("the publications are %q, want %q", got, want)
		}
	}
	_, err := publish("a", capability(""))
	wantError(t, err, codes.FailedPrecondition, "nfsClients")

	// An installation of 0.15.0 has only an export.
	s.Check(admin.AddExports(s.Ctx, s.admin, admin.Export{Volume: "main", Rules: []admin.ExportRule{{To: "192.0.2.0/24", Squash: admin.SquashNone}}}))
	first, err := publish("a", capability(""))
	s.Check(err)
	wantList("a read-write 192.0.2.0/24")
	s.Ashlar("export", "remove", "main:/")

	s.restart("--nfs-client", "127.0.0.1")
	defer s.restart()
	reader := capability("")
	reader.AccessMode.Mode, reader.GetMount().MountFlags = spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY, []string{"noatime,xprtsec=mtls"}
	again, err := publish("a", capability(""))
	s.Check(err)
	second, err := publish("b", reader)
	if err != nil || again != first || second == first || !strings.HasSuffix(first, h.data()) {
		t.Errorf("the paths are %s, %s for a retry, and %s for another node: %v", first, again, second, err)
	}
	wantList("a read-write 127.0.0.1 b read-only 127.0.0.1")
	if list := s.Ashlar("export", "published", "list", "-json"); !strings.Contains(list, `"mtls"`) {
		t.Errorf("the publication does not require TLS: %s", list)
	}
	if shown := s.Ashlar("export", "published", "list", "-json") + s.Ashlar("events") + s.Ashlar("config", "export"); strings.Contains(shown, strings.TrimSuffix(first, h.data())[1:]) {
		t.Errorf("the secret is visible in:\n%s", shown)
	}

	for range 2 {
		_, err = s.ControllerUnpublishVolume(s.Ctx, &spec.ControllerUnpublishVolumeRequest{VolumeId: id, NodeId: nodePrefix + "a"})
		s.Check(err)
	}
	wantList("b read-only 127.0.0.1")
	if next, err := publish("a", capability("")); err != nil || next == first {
		t.Errorf("the next attachment has no new secret: %v", err)
	}
	s.Ashlar("export", "published", "remove", "main:"+h.data(), "--node", "b")
	wantList("a read-write 127.0.0.1")
	s.Check(s.remove(id))
	wantList("")
}

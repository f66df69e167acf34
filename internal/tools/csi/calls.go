package csi

import (
	"context"
	"path"
	"sync"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// requiredFields lists the fields that the specification requires in each call.
var requiredFields = map[string][]protoreflect.Name{
	"CreateVolume":               {"name", "volume_capabilities"},
	"DeleteVolume":               {"volume_id"},
	"ControllerPublishVolume":    {"volume_id", "node_id", "volume_capability"},
	"ControllerUnpublishVolume":  {"volume_id"},
	"ControllerExpandVolume":     {"volume_id", "capacity_range"},
	"ValidateVolumeCapabilities": {"volume_id", "volume_capabilities"},
	"CreateSnapshot":             {"name", "source_volume_id"},
	"DeleteSnapshot":             {"snapshot_id"},
	"NodeStageVolume":            {"volume_id", "staging_target_path", "volume_capability"},
	"NodeUnstageVolume":          {"volume_id", "staging_target_path"},
	"NodePublishVolume":          {"volume_id", "target_path", "volume_capability"},
	"NodeUnpublishVolume":        {"volume_id", "target_path"},
	"NodeGetVolumeStats":         {"volume_id", "volume_path"},
	"NodeExpandVolume":           {"volume_id", "volume_path"},
}

func checkRequired(method string, req any) error {
	m := req.(protoreflect.ProtoMessage).ProtoReflect()
	for _, name := range requiredFields[method] {
		if !m.Has(m.Descriptor().Fields().ByName(name)) {
			return invalidf("the field %s is required", name)
		}
	}
	return nil
}

// subjectOf names the object that a call works on, or returns "". Calls with one subject take turns.
func subjectOf(req any) string {
	switch r := req.(type) {
	case *spec.CreateVolumeRequest:
		return storedName(volumePrefix, r.Name)
	case *spec.CreateSnapshotRequest:
		return storedName(snapshotPrefix, r.Name)
	case *spec.DeleteSnapshotRequest:
		return path.Base(r.SnapshotId)
	case *spec.NodeGetVolumeStatsRequest: // it blocks while an NFS server is unreachable, and must not delay an unmount
		return "the usage of " + r.VolumePath
	case interface{ GetTargetPath() string }:
		return r.GetTargetPath()
	case interface{ GetVolumeId() string }:
		return path.Base(r.GetVolumeId())
	}
	return ""
}

// callLocks has a mutex for each subject of a call.
type callLocks struct {
	held sync.Map // by subject, a channel that unlock closes
}

func (l *callLocks) lock(ctx context.Context, subject string) (unlock func(), err error) {
	done := make(chan struct{})
	for ctx.Err() == nil {
		other, busy := l.held.LoadOrStore(subject, done)
		if !busy {
			return func() {
				l.held.Delete(subject)
				close(done)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
		}
	}
	return nil, errorf(codes.Aborted, "an earlier call for %s is still in progress", subject)
}

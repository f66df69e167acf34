package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/ashlarfs/ashlar/internal/sys/drive"
)

// Node is the CSI node service. It stages a volume once, and bind-mounts it for each pod.
type Node struct {
	spec.UnimplementedNodeServer
	initiator initiator
}

// NewNode returns the service of a Kubernetes node. The command iscsiadm must reach the host's iscsid.
func NewNode(name string, iscsiadm []string) *Node {
	return &Node{initiator: initiator{name: storedName(nodePrefix, name), command: iscsiadm}}
}

// NodeGetInfo returns the node's ID.
func (n *Node) NodeGetInfo(context.Context, *spec.NodeGetInfoRequest) (*spec.NodeGetInfoResponse, error) {
	return &spec.NodeGetInfoResponse{NodeId: n.initiator.name}, nil
}

// NodeGetCapabilities lists the optional calls that the node supports.
func (*Node) NodeGetCapabilities(context.Context, *spec.NodeGetCapabilitiesRequest) (*spec.NodeGetCapabilitiesResponse, error) {
	reply := new(spec.NodeGetCapabilitiesResponse)
	for _, t := range []spec.NodeServiceCapability_RPC_Type{
		spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		spec.NodeServiceCapability_RPC_GET_VOLUME_STATS,
		spec.NodeServiceCapability_RPC_EXPAND_VOLUME,
	} {
		rpc := &spec.NodeServiceCapability_Rpc{Rpc: &spec.NodeServiceCapability_RPC{Type: t}}
		reply.Capabilities = append(reply.Capabilities, &spec.NodeServiceCapability{Type: rpc})
	}
	return reply, nil
}

var publishKeys = map[string][]string{
	kindBlock:  {keyPortal, keyTarget, keyWWID, keyUser, keySecret},
	kindShared: {keyServer, keyPath},
}

// checkAttachment validates the fields that staging and publishing have in common.
func checkAttachment(id string, c *spec.VolumeCapability, published map[string]string) (handle, error) {
	h, err := parseVolumeID(id)
	if err != nil {
		return h, err
	}
	for _, key := range publishKeys[h.kind] {
		if published[key] == "" {
			return h, invalidf("the publish_context has no %q; the CSIDriver object must have attachRequired: true", key)
		}
	}
	return h, checkCapabilities(h.kind, c)
}

// NodeStageVolume connects to a volume, and mounts it unless it is a raw block volume.
func (n *Node) NodeStageVolume(ctx context.Context, r *spec.NodeStageVolumeRequest) (*spec.NodeStageVolumeResponse, error) {
	h, err := checkAttachment(r.VolumeId, r.VolumeCapability, r.PublishContext)
	if err != nil {
		return nil, err
	}
	dir, options := r.StagingTargetPath, r.VolumeCapability.GetMount()
	if h.kind == kindShared {
		return &spec.NodeStageVolumeResponse{}, mountNFS(ctx, h, r.PublishContext, dir, options.MountFlags)
	}
	a := attachment{h, r.PublishContext}
	if len(sessions(a.iface())) == 0 {
		// The node may have been fenced from an earlier attachment, whose mount and session are dead.
		if err := n.unstage(ctx, h, dir); err != nil {
			return nil, err
		}
		if err := n.initiator.login(ctx, a); err != nil {
			return nil, err
		}
	}
	d, err := n.initiator.awaitDisk(ctx, a)
	if err == nil && options != nil {
		err = mountDisk(ctx, h, d, dir, options)
	} else if err == nil {
		err = d.formatter().unmark() // a raw volume may have been a file system volume before
	}
	return &spec.NodeStageVolumeResponse{}, err
}

// NodeUnstageVolume undoes NodeStageVolume. It does not need the cluster.
func (n *Node) NodeUnstageVolume(ctx context.Context, r *spec.NodeUnstageVolumeRequest) (*spec.NodeUnstageVolumeResponse, error) {
	h, err := parseVolumeID(r.VolumeId)
	if err != nil {
		return nil, err
	}
	return &spec.NodeUnstageVolumeResponse{}, n.unstage(ctx, h, r.StagingTargetPath)
}

func (n *Node) unstage(ctx context.Context, h handle, dir string) error {
	if h.kind == kindShared {
		if m, _, _ := drive.MountAt(dir); isNFS(m) { // unmount reports the error
			flushNFS(dir)
		}
		return unmount(dir)
	}
	if err := unmountEverywhere(dir); err != nil {
		return err
	}
	return n.initiator.logout(ctx, h)
}

// NodePublishVolume makes a staged volume appear at a pod's path.
func (*Node) NodePublishVolume(ctx context.Context, r *spec.NodePublishVolumeRequest) (*spec.NodePublishVolumeResponse, error) {
	h, err := checkAttachment(r.VolumeId, r.VolumeCapability, r.PublishContext)
	if err != nil {
		return nil, err
	}
	source, err := stagedSource(h, r)
	if err != nil {
		return nil, err
	}
	return &spec.NodePublishVolumeResponse{}, bind(ctx, source, r.TargetPath, r.Readonly || onlyReads(r.VolumeCapability))
}

// stagedSource returns the device or directory of a staged volume. Without its checks, a pod could
// write to the bare staging directory on the node's own disk.
func stagedSource(h handle, r *spec.NodePublishVolumeRequest) (string, error) {
	m, _, err := drive.MountAt(r.StagingTargetPath)
	if err != nil {
		return "", err
	}
	if h.kind == kindShared {
		if isMountOf(m, h) {
			return m.Dir, nil
		}
	} else if d, ok := (attachment{h, r.PublishContext}).disk(); ok && r.VolumeCapability.GetBlock() != nil {
		return d.path(), nil
	} else if ok && d.holds(m) {
		return m.Dir, nil
	}
	return "", errorf(codes.FailedPrecondition, "%s is not staged at the staging_target_path %q; stop all its pods on this node, and start them again", h, r.StagingTargetPath)
}

// NodeUnpublishVolume undoes NodePublishVolume. It does not need the cluster.
func (*Node) NodeUnpublishVolume(_ context.Context, r *spec.NodeUnpublishVolumeRequest) (*spec.NodeUnpublishVolumeResponse, error) {
	return &spec.NodeUnpublishVolumeResponse{}, errors.Join(removeMountPoint(scratchPath(r.TargetPath)), removeMountPoint(r.TargetPath))
}

// mounted is a volume at a path of this node.
type mounted struct {
	drive.Mount
	disk disk // empty for a shared volume
	raw  bool
}

func findMounted(id, path string) (mounted, error) {
	h, err := parseVolumeID(id)
	if err != nil {
		return mounted{}, err
	}
	m, _, err := drive.MountAt(path)
	if err != nil || isMountOf(m, h) {
		return mounted{Mount: m}, err
	}
	for _, d := range disks(ifacePrefix(h)) {
		if d.holds(m) || d.isAt(path) {
			return mounted{m, d, !d.holds(m)}, nil
		}
	}
	return mounted{}, errorf(codes.NotFound, "%s is not mounted at the volume_path %s", h, path)
}

// NodeGetVolumeStats returns the usage of a file system, or the size of a raw block volume.
func (*Node) NodeGetVolumeStats(_ context.Context, r *spec.NodeGetVolumeStatsRequest) (*spec.NodeGetVolumeStatsResponse, error) {
	m, err := findMounted(r.VolumeId, r.VolumePath)
	if err != nil {
		return nil, err
	}
	if m.raw {
		return &spec.NodeGetVolumeStatsResponse{Usage: []*spec.VolumeUsage{{Unit: spec.VolumeUsage_BYTES, Total: m.disk.size()}}}, nil
	}
	var s unix.Statfs_t
	if err := unix.Statfs(m.Dir, &s); err != nil {
		return nil, fmt.Errorf("cannot read the usage of %s: %w", m.Dir, err)
	}
	bytes := func(blocks uint64) int64 { return int64(blocks * uint64(s.Bsize)) }
	return &spec.NodeGetVolumeStatsResponse{Usage: []*spec.VolumeUsage{
		{Unit: spec.VolumeUsage_BYTES, Total: bytes(s.Blocks), Used: bytes(s.Blocks - s.Bfree), Available: bytes(s.Bavail)},
		{Unit: spec.VolumeUsage_INODES, Total: int64(s.Files), Used: int64(s.Files - s.Ffree), Available: int64(s.Ffree)},
	}}, nil
}

// NodeExpandVolume makes the kernel read a disk's new size, and grows its file system.
func (*Node) NodeExpandVolume(ctx context.Context, r *spec.NodeExpandVolumeRequest) (*spec.NodeExpandVolumeResponse, error) {
	m, err := findMounted(r.VolumeId, r.VolumePath)
	if err != nil || m.disk == "" {
		return &spec.NodeExpandVolumeResponse{}, err
	}
	if err = m.disk.awaitSize(r.CapacityRange.GetRequiredBytes()); err == nil && !m.raw {
		err = growFileSystem(ctx, m.disk, m.Type, cmp.Or(r.StagingTargetPath, m.Dir)) // a pod's mount may be read-only
	}
	return &spec.NodeExpandVolumeResponse{CapacityBytes: m.disk.size()}, err
}

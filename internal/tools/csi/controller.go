package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
)

// backend stores the volumes and snapshots of one kind. A snapshot is a clone that is never
// published, so it outlives its source.
type backend interface {
	// describe fails with ashlar.NotExist if there is no such volume or snapshot.
	describe(ctx context.Context, h handle) (description, error)
	// create atomically makes an empty volume, or a clone of d.Source.
	create(ctx context.Context, h handle, d description, c class) error
	// configure applies the settings that create cannot. It is idempotent, like the methods below.
	configure(ctx context.Context, h handle, c class) error
	grow(ctx context.Context, h handle, size int64) error
	remove(ctx context.Context, h handle) error
	// publish gives a node access through an address, and returns the publish context.
	publish(ctx context.Context, h handle, r *spec.ControllerPublishVolumeRequest, address string) (map[string]string, error)
	// unpublish undoes publish for a node, or for all nodes if node is empty.
	unpublish(ctx context.Context, h handle, node string) error
}

// description describes a volume or snapshot. A shared volume stores it in recordXattr.
type description struct {
	Size    int64     `json:"size"`
	Source  string    `json:"source,omitempty"` // the name of a clone's source
	Created time.Time `json:"created"`
}

// Controller is the CSI controller service.
type Controller struct {
	spec.UnimplementedControllerServer
	backends  map[string]backend  // by kind
	addresses map[string][]string // by kind
}

// NewController returns a controller that directs nodes to the given iSCSI portals and NFS servers.
// nfsClients has the addresses and networks from which the nodes connect to those servers.
func NewController(c *client.Client, portals, nfsServers, nfsClients []string) *Controller {
	return &Controller{
		backends:  map[string]backend{kindBlock: images{c}, kindShared: &directories{client: c, clients: nfsClients, volumes: map[ashlar.VolumeID]*client.Volume{}}},
		addresses: map[string][]string{kindBlock: portals, kindShared: nfsServers},
	}
}

// address chooses the gateway address of a volume by rendezvous hashing. All nodes get the same one.
func (c *Controller) address(h handle) (string, error) {
	if len(c.addresses[h.kind]) == 0 {
		flag := map[string]string{kindBlock: "--portal", kindShared: "--nfs-server"}[h.kind]
		return "", errorf(codes.FailedPrecondition, "the controller has no gateway address for %s volumes; start it with %s", h.kind, flag)
	}
	return slices.MaxFunc(c.addresses[h.kind], func(a, b string) int { return cmp.Compare(digest(a+h.String()), digest(b+h.String())) }), nil
}

// find returns an existing volume.
func (c *Controller) find(ctx context.Context, id string) (h handle, d description, err error) {
	if h, err = parseVolumeID(id); err == nil {
		d, err = c.backends[h.kind].describe(ctx, h)
	}
	return h, d, err
}

// ControllerGetCapabilities lists the optional calls that the controller supports.
func (*Controller) ControllerGetCapabilities(context.Context, *spec.ControllerGetCapabilitiesRequest) (*spec.ControllerGetCapabilitiesResponse, error) {
	reply := new(spec.ControllerGetCapabilitiesResponse)
	for _, t := range []spec.ControllerServiceCapability_RPC_Type{
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		spec.ControllerServiceCapability_RPC_CLONE_VOLUME,
		spec.ControllerServiceCapability_RPC_EXPAND_VOLUME,
	} {
		rpc := &spec.ControllerServiceCapability_Rpc{Rpc: &spec.ControllerServiceCapability_RPC{Type: t}}
		reply.Capabilities = append(reply.Capabilities, &spec.ControllerServiceCapability{Type: rpc})
	}
	return reply, nil
}

// CreateVolume creates a volume, or completes and returns the volume that has the name.
func (c *Controller) CreateVolume(ctx context.Context, r *spec.CreateVolumeRequest) (*spec.CreateVolumeResponse, error) {
	class, err := parseClass(r.Parameters)
	if err != nil {
		return nil, err
	}
	if names := ownParameters(r.MutableParameters); len(names) > 0 {
		return nil, invalidf("unknown mutable parameter %q: the driver does not support volume attributes classes", names[0])
	}
	h := handle{class.kind, class.container, storedName(volumePrefix, r.Name)}
	_, addressErr := c.address(h)
	source, sourceErr := sourceOf(h, r.VolumeContentSource)
	if err := cmp.Or(checkCapabilities(h.kind, r.VolumeCapabilities...), sourceErr, addressErr); err != nil {
		return nil, err
	}
	d, err := c.ensure(ctx, h, source, class, func(sourceSize int64) (int64, error) {
		return chooseSize(h.kind, r.CapacityRange, cmp.Or(sourceSize, leastSize(h.kind, r)))
	})
	if err != nil {
		return nil, err
	}
	if source != "" { // the clone of an image begins with the size of its source
		if d.Size, err = c.expand(ctx, h, d.Size, r.CapacityRange); err != nil {
			return nil, err
		}
	}
	if d.Size < r.CapacityRange.GetRequiredBytes() || d.Size > cmp.Or(r.CapacityRange.GetLimitBytes(), d.Size) {
		return nil, errorf(codes.AlreadyExists, "%s already exists with %d bytes, which is outside the capacity_range", h, d.Size)
	}
	if err := c.backends[h.kind].configure(ctx, h, class); err != nil {
		return nil, err
	}
	v := &spec.Volume{VolumeId: h.String(), CapacityBytes: d.Size, ContentSource: r.VolumeContentSource}
	return &spec.CreateVolumeResponse{Volume: v}, nil
}

// containerParameter has, by kind, the storage class parameter that names a handle's container.
var containerParameter = map[string]string{kindBlock: "pool", kindShared: "volume"}

// sourceOf returns the name of the volume or snapshot from which h is to be cloned, or "".
func sourceOf(h handle, s *spec.VolumeContentSource) (string, error) {
	if s == nil {
		return "", nil
	}
	source, err := parseVolumeID(s.GetVolume().GetVolumeId())
	if s.GetSnapshot() != nil {
		source, err = parseSnapshotID(s.GetSnapshot().SnapshotId)
	}
	if err == nil && source != h.sibling(source.name) {
		err = invalidf(`cannot clone %s: the storage class must have "kind" %s and %q %s`, source, source.kind, containerParameter[source.kind], source.container)
	}
	return source.name, err
}

// ensure creates a volume or snapshot unless it exists. A retry succeeds even if the source is gone.
func (c *Controller) ensure(ctx context.Context, h handle, source string, class class, size func(sourceSize int64) (int64, error)) (description, error) {
	b := c.backends[h.kind]
	explain := func(err error) error {
		return fmt.Errorf("cannot create %s in the storage class's %q %s: %w", h.name, containerParameter[h.kind], h.container, err)
	}
	d, err := b.describe(ctx, h)
	if errors.Is(err, ashlar.NotExist) {
		var from description
		if source != "" {
			if from, err = b.describe(ctx, h.sibling(source)); err != nil {
				return d, explain(err)
			}
		}
		d = description{Source: source, Created: time.Now().UTC()}
		if d.Size, err = size(from.Size); err != nil {
			return d, err
		}
		if err = ignore(b.create(ctx, h, d, class), ashlar.Exist); err == nil {
			d, err = b.describe(ctx, h)
		}
	}
	if err != nil {
		return d, explain(err)
	}
	if d.Source != source {
		return d, errorf(codes.AlreadyExists, "%s already exists, but its source is %q instead of %q", h, d.Source, source)
	}
	return d, nil
}

// expand grows a volume to the required size, and returns its size. It never shrinks a volume.
func (c *Controller) expand(ctx context.Context, h handle, size int64, r *spec.CapacityRange) (int64, error) {
	if size >= r.GetRequiredBytes() {
		return size, nil
	}
	size, err := chooseSize(h.kind, r, size)
	if err != nil {
		return 0, err
	}
	return size, c.backends[h.kind].grow(ctx, h, size)
}

// ControllerExpandVolume grows an image or raises a quota.
func (c *Controller) ControllerExpandVolume(ctx context.Context, r *spec.ControllerExpandVolumeRequest) (*spec.ControllerExpandVolumeResponse, error) {
	h, d, err := c.find(ctx, r.VolumeId)
	if err != nil {
		return nil, err
	}
	size, err := c.expand(ctx, h, d.Size, r.CapacityRange)
	return &spec.ControllerExpandVolumeResponse{CapacityBytes: size, NodeExpansionRequired: h.kind == kindBlock}, err
}

// DeleteVolume moves a volume to the trash. An ID that names no volume is not an error.
func (c *Controller) DeleteVolume(ctx context.Context, r *spec.DeleteVolumeRequest) (*spec.DeleteVolumeResponse, error) {
	h, err := parseVolumeID(r.VolumeId)
	if err != nil {
		return &spec.DeleteVolumeResponse{}, nil
	}
	return &spec.DeleteVolumeResponse{}, c.backends[h.kind].remove(ctx, h)
}

// CreateSnapshot clones a volume. It replies only when the clone is complete: an earlier reply would
// promise a point in time that a restarted controller could not keep.
func (c *Controller) CreateSnapshot(ctx context.Context, r *spec.CreateSnapshotRequest) (*spec.CreateSnapshotResponse, error) {
	if names := ownParameters(r.Parameters); len(names) > 0 {
		return nil, invalidf("unknown parameter %q: a snapshot class has no parameters", names[0])
	}
	source, err := parseVolumeID(r.SourceVolumeId)
	if err != nil {
		return nil, err
	}
	h := source.sibling(storedName(snapshotPrefix, r.Name))
	d, err := c.ensure(ctx, h, source.name, class{}, func(sourceSize int64) (int64, error) { return sourceSize, nil })
	return &spec.CreateSnapshotResponse{Snapshot: &spec.Snapshot{
		SnapshotId: h.String(), SourceVolumeId: r.SourceVolumeId, SizeBytes: d.Size, CreationTime: timestamppb.New(d.Created), ReadyToUse: true,
	}}, err
}

// DeleteSnapshot moves a snapshot to the trash. An ID that names no snapshot is not an error.
func (c *Controller) DeleteSnapshot(ctx context.Context, r *spec.DeleteSnapshotRequest) (*spec.DeleteSnapshotResponse, error) {
	h, err := parseSnapshotID(r.SnapshotId)
	if err != nil {
		return &spec.DeleteSnapshotResponse{}, nil
	}
	return &spec.DeleteSnapshotResponse{}, c.backends[h.kind].remove(ctx, h)
}

// ControllerPublishVolume gives a node access to a volume.
func (c *Controller) ControllerPublishVolume(ctx context.Context, r *spec.ControllerPublishVolumeRequest) (*spec.ControllerPublishVolumeResponse, error) {
	h, _, err := c.find(ctx, r.VolumeId)
	if err != nil {
		return nil, err
	}
	if !strings.HasPrefix(r.NodeId, nodePrefix) {
		return nil, errorf(codes.NotFound, "unknown node_id %q: the ID of a node begins with %s", r.NodeId, nodePrefix)
	}
	address, err := c.address(h)
	if err := cmp.Or(checkCapabilities(h.kind, r.VolumeCapability), err); err != nil {
		return nil, err
	}
	published, err := c.backends[h.kind].publish(ctx, h, r, address)
	return &spec.ControllerPublishVolumeResponse{PublishContext: published}, err
}

// ControllerUnpublishVolume ends a node's access. It fences the node from a block volume.
func (c *Controller) ControllerUnpublishVolume(ctx context.Context, r *spec.ControllerUnpublishVolumeRequest) (*spec.ControllerUnpublishVolumeResponse, error) {
	h, err := parseVolumeID(r.VolumeId)
	if err != nil || r.NodeId != "" && !strings.HasPrefix(r.NodeId, nodePrefix) { // ControllerPublishVolume refuses both
		return &spec.ControllerUnpublishVolumeResponse{}, nil
	}
	return &spec.ControllerUnpublishVolumeResponse{}, c.backends[h.kind].unpublish(ctx, h, r.NodeId)
}

// ValidateVolumeCapabilities reports whether a volume can be used in the given ways.
func (c *Controller) ValidateVolumeCapabilities(ctx context.Context, r *spec.ValidateVolumeCapabilitiesRequest) (*spec.ValidateVolumeCapabilitiesResponse, error) {
	h, _, err := c.find(ctx, r.VolumeId)
	if err != nil {
		return nil, err
	}
	if err := checkCapabilities(h.kind, r.VolumeCapabilities...); err != nil {
		return &spec.ValidateVolumeCapabilitiesResponse{Message: err.Error()}, nil
	}
	return &spec.ValidateVolumeCapabilitiesResponse{Confirmed: &spec.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeCapabilities: r.VolumeCapabilities}}, nil
}

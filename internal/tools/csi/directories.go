package csi

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
)

// A shared volume or snapshot is the directory csi/NAME, which has the record and the quota. Pods see
// only its subdirectory data. The directory appears and disappears by a rename, so it is always complete.
const (
	homeDir       = "csi"
	incompleteDir = homeDir + "/.incomplete" // holds NAME~RANDOM during a creation
	deletedDir    = homeDir + "/.deleted"    // holds NAME during a deletion
	dataDir       = "data"
	recordXattr   = "user.ashlar-csi"
)

func (h handle) dir() string { return path.Join(homeDir, h.name) }

// data returns the absolute path of the directory that pods use.
func (h handle) data() string { return path.Join("/", h.dir(), dataDir) }

// directories is the backend of shared volumes.
type directories struct {
	client  *client.Client
	clients []string // the addresses and networks of the nodes

	mu      sync.Mutex
	volumes map[ashlar.VolumeID]*client.Volume // a client keeps every opened volume until it is closed
}

// open returns the Ashlar volume of a handle, as root.
func (b *directories) open(ctx context.Context, h handle) (*client.Volume, error) {
	id, err := b.client.VolumeID(ctx, h.container)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.volumes[id] == nil {
		if b.volumes[id], err = b.client.Volume(ctx, h.container); err != nil {
			return nil, err
		}
	}
	return b.volumes[id].WithCred(ashlar.Cred{}).WithContext(ctx), nil
}

// readRecord refuses a directory that the driver has not created.
func readRecord(v *client.Volume, h handle) (d description, err error) {
	record, err := v.GetXattr(h.dir(), recordXattr)
	if ignore(err, ashlar.NoAttr) != nil {
		return d, err
	}
	if json.Unmarshal(record, &d) != nil || d.Size <= 0 {
		return d, errorf(codes.FailedPrecondition, "%s:/%s has no valid attribute %s, so the driver will not use or delete it; move the directory away",
			h.container, h.dir(), recordXattr)
	}
	return d, nil
}

func (b *directories) describe(ctx context.Context, h handle) (description, error) {
	v, err := b.open(ctx, h)
	if err != nil {
		return description{}, err
	}
	d, err := readRecord(v, h)
	if err != nil {
		return d, err
	}
	quotas, err := v.QuotasOf(h.dir())
	if len(quotas) > 0 && client.Clean(quotas[0].Path) == h.dir() {
		d.Size = cmp.Or(int64(quotas[0].BytesLimit), d.Size)
	}
	return d, err
}

func (b *directories) create(ctx context.Context, h handle, d description, c class) error {
	v, err := b.open(ctx, h)
	if err != nil {
		return err
	}
	if err := discardIncomplete(v, h); err != nil {
		return err
	}
	dir := incompleteName(h)
	if err = build(v, dir, h, d, c); err == nil {
		err = v.Rename(dir, h.dir()) // a volume is never empty, so this cannot replace one
	}
	if err != nil {
		return errors.Join(err, discard(v, dir, h))
	}
	return nil
}

// build makes a volume or snapshot in the directory dir.
func build(v *client.Volume, dir string, h handle, d description, c class) error {
	record, err := json.Marshal(d)
	if err != nil {
		return err
	}
	if err := v.MkdirAll(dir, 0o711); err != nil {
		return err
	}
	if err := v.SetXattr(dir, recordXattr, record, 0); err != nil {
		return err
	}
	if data := path.Join(dir, dataDir); d.Source != "" {
		err = cloneData(v, h.sibling(d.Source), data)
	} else if err = v.Mkdir(data, 0o700); err == nil {
		err = cmp.Or(v.Chown(data, int(c.uid), int(c.gid)), v.Chmod(data, c.mode))
	}
	if err != nil || h.isSnapshot() {
		return err
	}
	return v.SetQuota(dir, client.Limits{Bytes: new(uint64(d.Size))})
}

// cloneData clones the files of a volume or snapshot at one point in time.
func cloneData(v *client.Volume, source handle, to string) error {
	before, err := readRecord(v, source)
	if err != nil {
		return err
	}
	if err := v.Snapshot(path.Join(source.dir(), dataDir), to, nil); err != nil {
		return err
	}
	// A deletion renames the source before it removes any file.
	after, err := readRecord(v, source)
	if err == nil && !after.Created.Equal(before.Created) {
		return fmt.Errorf("%s was replaced while it was being cloned: %w", source, ashlar.Conflict)
	}
	return err
}

func incompleteName(h handle) string { return path.Join(incompleteDir, h.name+"~"+rand.Text()) }

// discardIncomplete removes the remains of interrupted attempts to create h.
func discardIncomplete(v *client.Volume, h handle) error {
	entries, err := v.ReadDir(incompleteDir)
	for _, e := range entries {
		if err == nil && strings.HasPrefix(e.Name(), h.name+"~") {
			err = discard(v, path.Join(incompleteDir, e.Name()), h)
		}
	}
	return ignore(err, ashlar.NotExist)
}

// discard removes an incomplete directory. It renames the directory first, because a paused
// controller or a delayed request could otherwise still turn it into the volume.
func discard(v *client.Volume, dir string, h handle) error {
	taken := incompleteName(h)
	if err := v.Rename(dir, taken); err != nil {
		return ignore(err, ashlar.NotExist)
	}
	return v.RemoveAll(taken)
}

func (*directories) configure(context.Context, handle, class) error { return nil }

func (b *directories) grow(ctx context.Context, h handle, size int64) error {
	v, err := b.open(ctx, h)
	if err != nil {
		return err
	}
	return v.SetQuota(h.dir(), client.Limits{Bytes: new(uint64(size))})
}

func (b *directories) remove(ctx context.Context, h handle) error {
	v, err := b.open(ctx, h)
	if err != nil {
		return ignore(err, ashlar.NotExist)
	}
	deleted := path.Join(deletedDir, h.name)
	if err := cmp.Or(discardIncomplete(v, h), v.RemoveAll(deleted)); err != nil {
		return err
	}
	if _, err := readRecord(v, h); err != nil {
		return ignore(err, ashlar.NotExist)
	}
	if err := cmp.Or(b.unpublish(ctx, h, ""), v.MkdirAll(deletedDir, 0o700)); err != nil {
		return err
	}
	if err := ignore(v.Rename(h.dir(), deleted), ashlar.NotExist); err != nil {
		return err
	}
	return v.RemoveAll(deleted)
}

// publish gives the node its own secret path to the volume.
func (b *directories) publish(ctx context.Context, h handle, r *spec.ControllerPublishVolumeRequest, address string) (map[string]string, error) {
	rules, err := b.rules(ctx, h, r.VolumeCapability.GetMount().GetMountFlags())
	if err != nil {
		return nil, err
	}
	for i := range rules {
		rules[i].ReadOnly = rules[i].ReadOnly || onlyReads(r.VolumeCapability)
	}
	mount, err := admin.PublishDirectory(ctx, b.client, admin.PublishedDirectory{Volume: h.container, Path: h.data(), Client: nodeName(r.NodeId), Rules: rules})
	return map[string]string{keyServer: address, keyPath: mount}, err
}

// rules returns the export rules for the nodes. They require the protection that the mount options ask for.
func (b *directories) rules(ctx context.Context, h handle, mountFlags []string) ([]admin.ExportRule, error) {
	if len(b.clients) == 0 {
		return b.exportRules(ctx, h)
	}
	options := map[string]string{}
	for option := range strings.SplitSeq(strings.Join(mountFlags, ","), ",") {
		name, value, _ := strings.Cut(option, "=")
		options[name] = value
	}
	rule := admin.ExportRule{Squash: admin.SquashNone, UID: ashlar.Nobody, GID: ashlar.Nobody}
	_, rule.AnyPort = options["noresvport"]
	if err := rule.SetSecurity(options["sec"], options["xprtsec"]); err != nil {
		return nil, invalidf("cannot use the storage class's mountOptions: %v", err)
	}
	var rules []admin.ExportRule
	for _, rule.To = range b.clients {
		rules = append(rules, rule)
	}
	return rules, nil
}

// exportRules returns the rules of the innermost export that contains a volume. An installation
// may name its nodes only there.
func (b *directories) exportRules(ctx context.Context, h handle) (rules []admin.ExportRule, err error) {
	all, _, err := admin.ReadExports(ctx, b.client)
	for _, e := range all { // an inner export follows the outer ones
		if e.Contains(&admin.Export{Volume: h.container, Path: h.data()}) {
			rules = e.Rules
		}
	}
	if err == nil && rules == nil {
		err = errorf(codes.FailedPrecondition, "cannot attach %s, because the controller does not know the nodes' addresses; set nfsClients in the chart, or start it with --nfs-client", h)
	}
	return rules, err
}

func (b *directories) unpublish(ctx context.Context, h handle, node string) error {
	return admin.UnpublishDirectory(ctx, b.client, h.container, h.data(), nodeName(node))
}

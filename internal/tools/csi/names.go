package csi

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
)

// Kubernetes stores the names and keys of this file, so they must not change.

// The kinds of volume.
const (
	kindBlock  = "block"
	kindShared = "shared"
)

// The prefixes of the driver's images and directories.
const (
	volumePrefix   = "csi-"
	snapshotPrefix = "csisnap-"
)

// nodePrefix begins a node's ID, which is also its iSCSI initiator name. The host's own initiator name
// cannot identify a node, because cloned hosts share it.
const nodePrefix = "iqn.2026-01.io.github.ashlarfs:node:"

// The keys of the publish context, in which the controller tells a node how to reach a volume.
const (
	keyPortal = "portal"
	keyTarget = "target"
	keyWWID   = "wwid"
	keyUser   = "chapUser"
	keySecret = "chapSecret"
	keyServer = "server"
	keyPath   = "path"
)

// nodeName returns the part of a node's ID that differs between nodes.
func nodeName(id string) string { return strings.TrimPrefix(id, nodePrefix) }

var (
	// validName matches the names of pools, volumes and images.
	validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)
	// plainName matches text that is valid in image names and in iSCSI names. It has no underscore.
	plainName = regexp.MustCompile(`^[a-z0-9.-]+$`)
)

// plainNameMax keeps an ID within the specification's 128 bytes, unless the pool or volume has a long name.
const plainNameMax = 48

// storedName derives a valid name from any name. Different names give different results.
func storedName(prefix, name string) string {
	if len(name) <= plainNameMax && plainName.MatchString(name) {
		return prefix + name
	}
	return prefix + "_" + digest(name)
}

// digest returns a hash of 24 hexadecimal digits.
func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:12])
}

// handle is the ID of a CSI volume or snapshot: block/POOL/IMAGE or shared/VOLUME/DIRECTORY.
type handle struct {
	kind      string
	container string // the pool or the Ashlar volume
	name      string
}

func (h handle) String() string { return h.kind + "/" + h.container + "/" + h.name }

func (h handle) isSnapshot() bool { return strings.HasPrefix(h.name, snapshotPrefix) }

// sibling returns the handle of another name in the same pool or volume.
func (h handle) sibling(name string) handle { return handle{h.kind, h.container, name} }

func parseHandle(id string) (h handle, ok bool) {
	parts := strings.Split(id, "/")
	if len(parts) != 3 {
		return h, false
	}
	h = handle{parts[0], parts[1], parts[2]}
	return h, (h.kind == kindBlock || h.kind == kindShared) && validName.MatchString(h.container) && validName.MatchString(h.name)
}

func parseVolumeID(id string) (handle, error) {
	h, ok := parseHandle(id)
	if !ok || h.isSnapshot() {
		return h, errorf(codes.NotFound, "%q is not a volume ID: expected block/POOL/IMAGE or shared/VOLUME/NAME, and not a snapshot", id)
	}
	return h, nil
}

func parseSnapshotID(id string) (handle, error) {
	h, ok := parseHandle(id)
	if !ok || !h.isSnapshot() {
		return h, errorf(codes.NotFound, "%q is not a snapshot ID: expected block/POOL/%[2]sNAME or shared/VOLUME/%[2]sNAME", id, snapshotPrefix)
	}
	return h, nil
}

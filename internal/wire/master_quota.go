package wire

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// QuotasMax is how many quotas one answer lists.
const QuotasMax = 256

// What a SetQuota sets.
const (
	QuotaBytes  = 1 << 0
	QuotaInodes = 1 << 1
	// QuotaRemove takes the quota away.
	QuotaRemove = 1 << 2
)

// SetQuota limits what a directory and all below it may hold, or with the root
// a volume; 0 is no limit. Answer: Empty.
//
//wire:message 205 change
type SetQuota struct {
	Inode  ashlar.Inode
	Set    uint8
	Bytes  uint64
	Inodes uint64
}

// GetQuotas asks for the quotas that apply to an inode, the nearest first; with
// All for those of its volume that are numbered above After. Answer: QuotasReply.
//
//wire:message 206
type GetQuotas struct {
	Inode ashlar.Inode
	All   bool
	After uint32
}

// QuotasReply lists quotas. Next, if it is not 0, is what to ask for others After.
//
//wire:message 207
type QuotasReply struct {
	List []Quota `wire:"QuotasMax"`
	Next uint32
}

// Quota is the limits of a tree and what it holds.
type Quota struct {
	ID                  uint32 // 0 is the volume's
	Dir                 ashlar.Inode
	Path                string `wire:"nameMax"` // in the volume
	Bytes, BytesLimit   uint64
	Inodes, InodesLimit uint64
	// Counting says that what was there before is still being counted.
	Counting bool
}

// The messages of user and group quotas.

// OwnerQuotasMax is the most users and groups that one reply lists.
const OwnerQuotasMax = 1024

// QuotaOwner names a user, a group, or the default for all users or all groups.
type QuotaOwner struct {
	Group   bool
	Default bool
	ID      uint32 // 0 with Default
}

// Type returns "user" or "group".
func (o QuotaOwner) Type() string {
	if o.Group {
		return "group"
	}
	return "user"
}

// String returns a text such as "user 1000" or "group default".
func (o QuotaOwner) String() string {
	if o.Default {
		return o.Type() + " default"
	}
	return fmt.Sprint(o.Type(), " ", o.ID)
}

// SetOwnerQuota sets an owner's own limits in a volume. A limit of 0 means unlimited, and overrides
// the default. QuotaRemove returns the owner to the default, except for the limits that the same
// request sets. Answer: Empty.
//
//wire:message 1340 change
type SetOwnerQuota struct {
	Root   ashlar.Inode // of the volume
	Owner  QuotaOwner
	Set    uint8 // QuotaBytes, QuotaInodes and QuotaRemove
	Bytes  uint64
	Inodes uint64
}

// GetOwnerQuotas asks for the quotas that limit an inode's user and group. With All, it asks for
// every owner in the inode's volume, starting at From. Answer: OwnerQuotas.
//
//wire:message 1341
type GetOwnerQuotas struct {
	Inode ashlar.Inode
	All   bool
	From  QuotaOwner
}

// OwnerQuotas lists users, their default, groups and their default, in this order.
//
//wire:message 1342
type OwnerQuotas struct {
	List []OwnerQuota `wire:"OwnerQuotasMax"`
	// Uncounted is the number of existing inodes that the usage does not include yet.
	Uncounted uint64
	// More says that the list continues at Next.
	More bool
	Next QuotaOwner
}

// OwnerQuota is the usage of an owner and the limits in effect. A limit of 0 means unlimited.
type OwnerQuota struct {
	Owner               QuotaOwner
	Bytes, BytesLimit   uint64
	Inodes, InodesLimit uint64
	// Own has QuotaBytes and QuotaInodes for the limits that do not come from the default.
	Own uint8
}

// GetFreeSpace asks by how much quotas allow a file to grow. Answer: FreeSpace.
//
//wire:message 1343
type GetFreeSpace struct {
	Inode ashlar.Inode
}

// FreeSpace has the bytes that remain under a file's directory quotas, and under the quotas of its user
// and its group. Each figure is math.MaxUint64 if there is no limit.
//
//wire:message 1344
type FreeSpace struct {
	Tree, User, Group uint64
	// ByOwner says that the volume has user or group quotas.
	ByOwner bool
}

// OwnerAfter returns the user and the group that an inode has after the change.
func (m *SetAttr) OwnerAfter(a *ashlar.Attr) (uid, gid uint32) {
	uid, gid = a.UID, a.GID
	if m.Valid&SetUID != 0 {
		uid = m.UID
	}
	if m.Valid&SetGID != 0 {
		gid = m.GID
	}
	return uid, gid
}

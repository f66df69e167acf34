package wire

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// The messages of user and group quotas, since 0.13.0.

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

// GetRoom asks by how much quotas allow a file to grow. Answer: Room.
//
//wire:message 1343
type GetRoom struct {
	Inode ashlar.Inode
}

// Room has the bytes that remain under a file's directory quotas, and under the quotas of its user
// and its group. Each figure is math.MaxUint64 if there is no limit.
//
//wire:message 1344
type Room struct {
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

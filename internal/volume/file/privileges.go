package file

import (
	"context"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// DropPrivileges prepares a change of the file's data by a user. It removes the file's capabilities.
// Unless the user is root, it also clears the setuid and setgid bits by the rules of Linux.
// It acquires the lease for a write of n bytes at off, and reads the mode under that lease.
func (h *Handle) DropPrivileges(ctx context.Context, user ashlar.Cred, off, n uint64) error {
	if h.i.fs.o.Rights.Squash {
		user = user.Squashed()
	}
	_, err := h.DropPrivilegesFor(ctx, func() ashlar.Cred { return user }, user.UID != 0, off, n)
	return err
}

// DropPrivilegesFor is [Handle.DropPrivileges] for a mount, whose kernel decides whether to clear the setuid
// and setgid bits. It calls user only if the file has privileges. It reports whether it has changed the file.
func (h *Handle) DropPrivilegesFor(ctx context.Context, user func() ashlar.Cred, clearSetid bool, off, n uint64) (changed bool, err error) {
	err = h.retrying(ctx, func() error {
		if err := h.writable(off, int(n)); err != nil {
			return err
		}
		if err := h.Own(ctx, off, n); err != nil {
			return err
		}
		changed, err = h.i.fs.dropPrivileges(ctx, h.i.id, user, clearSetid)
		return err
	})
	return changed, err
}

func (fs *FS) dropPrivileges(ctx context.Context, ino ashlar.Inode, user func() ashlar.Cred, clearSetid bool) (changed bool, err error) {
	a, err := fs.GetAttr(ctx, ashlar.Cred{Checked: true}, ino)
	if err != nil || !hasPrivileges(&a) {
		return false, err
	}
	cred, mode := user(), a.Mode
	if clearSetid {
		mode &^= ashlar.ModeSetuid
		if mode&0o010 != 0 || !cred.Has(a.GID) {
			mode &^= ashlar.ModeSetgid
		}
	}
	if mode == a.Mode && a.Flags&ashlar.HasCapability == 0 {
		return false, nil
	}
	// SetKill applies the rule for an ordinary user. Other callers name the mode, which a squashed key may not do.
	m := &wire.SetAttr{Inode: ino, Valid: wire.SetKill}
	if (!clearSetid || cred.UID == 0) && !fs.o.Rights.Squash {
		m.Valid, m.Mode = m.Valid|wire.SetMode, mode
	}
	_, err = fs.SetAttr(ctx, cred, m)
	return err == nil, err
}

// hasPrivileges reports whether a file has capabilities, or a setuid or setgid bit.
func hasPrivileges(a *ashlar.Attr) bool {
	return a.Mode&(ashlar.ModeSetuid|ashlar.ModeSetgid) != 0 || a.Flags&ashlar.HasCapability != 0
}

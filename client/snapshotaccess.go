package client

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/acl"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// This file keeps a restore that overwrites from admitting users whom the live files or the snapshot keep out.

// WideningError is the error of a restore that would widen access, but lacks [RestoreOptions.WidenAccess].
// It is an [ashlar.Conflict].
type WideningError struct {
	// Files are the files and directories whose permissions would become wider, sorted by path.
	Files []WidenedFile
	// Started is set if the permissions changed while the restore was running. The restore has then left Files
	// unchanged, but may have restored other files.
	Started bool
}

// WidenedFile is a file or directory that has wider permissions in a snapshot than in the live volume.
type WidenedFile struct {
	Path   string // of the live file
	Change string // for example "mode 0600 becomes 0644"
}

// Error names the first file.
func (e *WideningError) Error() string {
	text := "the snapshot would give users more access"
	if len(e.Files) > 0 {
		text += fmt.Sprintf(" to %s (%s)", ashlar.Printable(path.Join("/", e.Files[0].Path)), e.Files[0].Change)
	}
	if len(e.Files) > 1 {
		text += fmt.Sprintf(" and to %d more", len(e.Files)-1)
	}
	return text
}

// Unwrap returns [ashlar.Conflict].
func (*WideningError) Unwrap() error { return ashlar.Conflict }

// protection is an [acl.Protection] with the ACL that S3 requests see on the private directory of a bucket.
type protection struct {
	acl.Protection
	isDir  bool
	overS3 acl.List
}

func (v *Volume) protectionOf(a *ashlar.Attr) (p protection, err error) {
	get := func(name string) ([]byte, error) { return v.fs.GetXattr(v.ctx, v.cred, a.Inode, name) }
	p.isDir = a.Type == ashlar.TypeDir
	if p.Protection, err = acl.ReadProtection(a, get); err != nil || !p.isDir || a.Flags&ashlar.NoXattrs != 0 {
		return p, err
	}
	value, err := get(wire.BucketACLXattr)
	if err == nil {
		p.overS3, _ = acl.Parse(value) // the masters ignore a damaged list too
	} else if errors.Is(err, ashlar.NoAttr) {
		err = nil
	}
	return p, unlessRefused(err)
}

func (p protection) seenByS3() acl.Protection {
	if len(p.overS3) > 0 {
		p.Mode, p.ACL = p.overS3.Mode(), p.overS3
	}
	return p.Protection
}

// widens describes how p gives more access than live, or returns "".
func (p protection) widens(live protection) string {
	const setID = ashlar.ModeSetuid | ashlar.ModeSetgid
	special := p.Mode &^ live.Mode & setID
	if p.isDir {
		special = live.Mode &^ p.Mode & ashlar.ModeSticky
	}
	switch {
	case special != 0 || p.Exceeds(live.Protection):
		return p.differenceFrom(live)
	case p.DefaultExceeds(live.Protection):
		return "the default ACL changes"
	case p.seenByS3().Exceeds(live.seenByS3()):
		return "the bucket opens to S3 clients"
	}
	return ""
}

func (p protection) differenceFrom(live protection) string {
	var parts []string
	if p.Mode != live.Mode {
		parts = append(parts, fmt.Sprintf("mode %04o becomes %04o", live.Mode, p.Mode))
	}
	if p.UID != live.UID || p.GID != live.GID {
		parts = append(parts, fmt.Sprintf("owner %d:%d becomes %d:%d", live.UID, live.GID, p.UID, p.GID))
	}
	if !slices.Equal(p.ACL.WithMode(0), live.ACL.WithMode(0)) {
		parts = append(parts, "the ACL changes")
	}
	if !slices.Equal(p.Windows, live.Windows) {
		parts = append(parts, "the Windows ACL changes")
	}
	return strings.Join(parts, ", ")
}

// restoredOver returns the protection that the caller's restore of a gives to a live file. Only root can set
// every owner and group. The access that a caller gains as the owner of a copy does not count.
func (v *Volume) restoredOver(a, live *ashlar.Attr) (protection, error) {
	p, err := v.protectionOf(a)
	switch isFile := a.Type == ashlar.TypeFile; {
	case v.isRoot() || isFile && v.cred.UID == a.UID:
		return p, err
	case isFile: // see wire.Clone
		clone := acl.Permissions{GID: v.cred.GID, Mode: p.Mode & ashlar.ModePerm}
		clone.Mode = clone.LimitedTo(p.Permissions)
		p.Protection = acl.Protection{Permissions: clone}
	case !v.cred.Has(a.GID):
		p.Permissions = p.InGroup(live.GID)
	}
	p.UID = live.UID
	return p, err
}

func (v *Volume) isRoot() bool { return v.cred.UID == 0 && !v.fs.Rights().Squash }

// widening describes how the restore of a would widen the access to a live file, or returns "".
func (v *Volume) widening(a, live *ashlar.Attr) (string, error) {
	isDir := a.Type == ashlar.TypeDir
	switch {
	case isDir != (live.Type == ashlar.TypeDir), a.Type == ashlar.TypeSymlink, live.Type == ashlar.TypeSymlink:
		return "", nil
	case isDir:
		if unfinished, err := v.isUnfinished(live); unfinished || err != nil {
			return "", err
		}
	case isUnchanged(a, live):
		return "", nil
	}
	restored, err := v.restoredOver(a, live)
	if err != nil {
		return "", err
	}
	current, err := v.protectionOf(live)
	if err != nil {
		return "", err
	}
	return restored.widens(current), nil
}

// wideningError returns an error if compare has found a file.
func (s *snapshot) wideningError(started bool) error {
	if len(s.widened) == 0 {
		return nil
	}
	slices.SortFunc(s.widened, func(a, b WidenedFile) int { return cmp.Compare(a.Path, b.Path) })
	return &WideningError{Files: s.widened, Started: started}
}

// compare records a live file that the restore of a must not widen, and reports whether it did.
func (s *snapshot) compare(a, live *ashlar.Attr, src string) (refused bool, _ error) {
	if s.mayWiden {
		return false, nil
	}
	change, err := s.v.widening(a, live)
	if change != "" {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.widened = append(s.widened, WidenedFile{s.destination(src), change})
	}
	return change != "", pathError("restore", src, unlessGone(err))
}

func (s *snapshot) compareTree(g *errgroup.Group, a, live *ashlar.Attr, src string) error {
	if _, err := s.compare(a, live, src); err != nil || a.Type != ashlar.TypeDir || live.Type != ashlar.TypeDir {
		return err
	}
	entries, err := s.v.entries(a.Inode)
	for i := 0; i < len(entries) && err == nil; i++ {
		e := entries[i]
		compare := func() error { return s.compareEntry(g, e, live.Inode, path.Join(src, e.Name)) }
		switch err = s.stopped(); {
		case err != nil || e.Inode == inodeIn(e.Inode, s.skip):
		case e.Type == ashlar.TypeDir:
			err = compare()
		default:
			g.Go(compare)
		}
	}
	return pathError("restore", src, err)
}

func (s *snapshot) compareEntry(g *errgroup.Group, e *wire.DirEntry, dir ashlar.Inode, src string) error {
	live, err := s.v.fs.Lookup(s.v.ctx, s.v.cred, dir, e.Name)
	if err != nil {
		return pathError("restore", src, unlessGone(err))
	}
	return s.compareTree(g, &e.Attr, &live, src)
}

// reuseDir prepares a live directory for the entries of a directory of the snapshot. It first closes the directory
// to the users whom the snapshot keeps out. It reports false if the restore must leave the directory alone.
func (s *snapshot) reuseDir(a, live *ashlar.Attr, src string) (bool, error) {
	if refused, err := s.compare(a, live, src); refused || err != nil {
		return false, err
	}
	left, err := s.narrow(a, live)
	if err != nil {
		return false, pathError("restore", src, err)
	}
	s.dirs = append(s.dirs, fromTo{src: src, a: *a, dst: live.Inode, left: &left})
	return true, nil
}

// narrow limits a live directory to the access that both it and a allow, and returns its new permissions.
func (s *snapshot) narrow(a, live *ashlar.Attr) (protection, error) {
	v := s.v
	restored, err := v.restoredOver(a, live)
	if err != nil {
		return restored, err
	}
	current, err := v.protectionOf(live)
	interim, differs := current.Toward(restored.Protection)
	if err != nil || !differs {
		return current, err
	}
	m := &wire.SetAttr{Inode: live.Inode, Valid: wire.SetMode, Mode: interim.Mode, UID: restored.UID}
	if restored.UID != live.UID {
		m.Valid |= wire.SetUID
	}
	now, err := v.fs.SetAttr(v.ctx, v.cred, m)
	if err == nil && len(current.overS3) > 0 { // the new mode has removed it
		err = v.copyXattr(a.Inode, live.Inode, wire.BucketACLXattr, nil)
	}
	if err == nil {
		now, err = v.fs.GetAttr(v.ctx, v.cred, now.Inode)
	}
	if err != nil {
		return current, err
	}
	return v.protectionOf(&now)
}

// wasRestricted reports whether a user has restricted a reused directory during the restore, and the snapshot would undo that.
func (s *snapshot) wasRestricted(d *fromTo) (bool, error) {
	if d.left == nil || s.mayWiden {
		return false, nil
	}
	live, err := s.v.fs.GetAttr(s.v.ctx, s.v.cred, d.dst)
	if err != nil {
		return false, err
	}
	now, err := s.v.protectionOf(&live)
	if err != nil || d.left.widens(now) == "" {
		return false, err
	}
	return s.compare(&d.a, &live, d.src)
}

//go:build linux

package smb

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/ashlarfs/ashlar/admin"
)

// UserDirCommand is the hidden subcommand of `ashlar smb` that calls PrepareUserDir.
const UserDirCommand = "prepare-user-directory"

// UserDirArgs is the number of arguments of UserDirCommand.
const UserDirArgs = 7

// userDirCommand is the shell command that smbd runs as root when a client connects to a share with a directory for
// each user. Samba replaces the quotes in the values of its variables, so a value cannot end its argument.
func userDirCommand(s *admin.Share) string {
	fixed, variable := s.SplitPath()
	command := selfLink + " smb " + UserDirCommand + " --"
	for _, arg := range [UserDirArgs]string{s.Volume, fixed, strings.ReplaceAll(variable, "%", ":"), variable, "%u", "%S", "%P"} {
		command += " '" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
	}
	return command
}

// PrepareUserDir creates a user's directory if it is missing, and keeps symbolic links out of its path. smbd refuses
// the client if it fails. userDirCommand determines the arguments.
func PrepareUserDir(ctx context.Context, args [UserDirArgs]string) error {
	volume, fixed, user, share, resolved := args[0], args[1], args[4], args[5], args[6]
	template, names := strings.Split(strings.ReplaceAll(args[2], ":", "%"), "/"), strings.Split(args[3], "/")
	source := volume + ":" + filepath.Join(fixed, args[3])
	if len(names) != len(template) || slices.ContainsFunc(names, func(name string) bool { return strings.Trim(name, ".") == "" }) {
		return fmt.Errorf("cannot serve %s:%s/%s to %s: the path is not valid", volume, fixed, args[3], user)
	}
	dir := filepath.Join(volumesDir, volume, fixed)
	for _, name := range names {
		if err := denyLink(volume, name); err != nil {
			return err
		}
	}
	// Samba has already resolved the path once, possibly before its names were protected.
	if !isSanitized(resolved, filepath.Join(dir, args[3])) {
		return fmt.Errorf("cannot serve %s to %s: the path contains a symbolic link", source, user)
	}
	// Anybody may ask for another user's home share, and must not become the owner of that directory.
	own := !slices.Contains(template, "%S") || strings.EqualFold(share, user[strings.LastIndex(user, `\`)+1:])
	for i, name := range names {
		dir = filepath.Join(dir, name)
		fi, err := os.Lstat(dir)
		missing, private := errors.Is(err, fs.ErrNotExist), slices.ContainsFunc(template[:i+1], admin.IsUserVariable)
		switch {
		case own && private && err == nil && fi.IsDir():
			err = claimEmptyDir(ctx, dir, user)
		case !own || !missing:
		case private:
			err = makeDirOf(ctx, dir, user, 0o700)
		default:
			err = makeDirOf(ctx, dir, "0", 0o755)
		}
		if err != nil {
			return fmt.Errorf("cannot serve %s to %s: %w", source, user, err)
		}
	}
	return nil
}

// isSanitized reports whether got is what Samba makes of a text when it substitutes a variable. Samba replaces the
// special characters of the shell with underscores. Which characters it replaces depends on its version.
func isSanitized(got, text string) bool {
	if len(got) != len(text) {
		return false
	}
	for i := range len(got) {
		if got[i] != text[i] && (got[i] != '_' || plainByte.MatchString(text[i:i+1])) {
			return false
		}
	}
	return true
}

var plainByte = regexp.MustCompile(`[\w/]`)

// makeDirOf creates a directory under a temporary name and renames it. A crash or a second gateway therefore never
// finds the directory with the wrong owner.
func makeDirOf(ctx context.Context, dir, user string, mode fs.FileMode) error {
	uid, gid, err := lookUpUser(ctx, user)
	if err != nil {
		return err
	}
	temporary := filepath.Join(filepath.Dir(dir), ".ashlar-new-"+rand.Text())
	if err := os.Mkdir(temporary, 0o700); err != nil {
		return err
	}
	defer func() { _ = unix.Rmdir(temporary) }() // or it was renamed
	f, err := os.OpenFile(temporary, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Chown(uid, gid), f.Chmod(mode), f.Close()); err != nil {
		return err
	}
	if err = unix.Renameat2(unix.AT_FDCWD, temporary, unix.AT_FDCWD, dir, unix.RENAME_NOREPLACE); errors.Is(err, unix.EEXIST) {
		return nil
	}
	return os.NewSyscallError("rename", err)
}

// claimEmptyDir gives a user's directory to the user if it is still as root has created it: empty, and with the
// mode 0755. An administrator or "ashlar config apply" creates it early to give it a quota or a pool.
func claimEmptyDir(ctx context.Context, dir, user string) error {
	f, err := os.OpenFile(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Uid != 0 || st.Mode&0o777 != 0o755 {
		return os.NewSyscallError("stat", err)
	}
	if _, err := f.Readdirnames(1); !errors.Is(err, io.EOF) {
		return err
	}
	uid, gid, err := lookUpUser(ctx, user)
	if err == nil {
		err = f.Chown(uid, gid) // first, so that a crash does not lock the user out
	}
	if err != nil {
		return err
	}
	return f.Chmod(0o700)
}

// lookUpUser returns the IDs of a Unix account and of its primary group.
func lookUpUser(ctx context.Context, user string) (uid, gid int, _ error) {
	out, err := tool(ctx, "getent", "passwd", "--", user)
	fields := strings.Split(out, ":")
	if err != nil || len(fields) < 4 {
		return 0, 0, fmt.Errorf("the gateway's machine has no account %s", user)
	}
	uid, uidErr := strconv.Atoi(fields[2])
	gid, gidErr := strconv.Atoi(fields[3])
	return uid, gid, errors.Join(uidErr, gidErr)
}

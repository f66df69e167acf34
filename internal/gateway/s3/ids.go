package s3

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// The ID of a version or an upload is its number in 16 hexadecimal digits.
const (
	idLength = 16
	// foreignIDMax is the longest ID of another server that counts as well-formed.
	foreignIDMax = 64
	// unknownVersion stands for such an ID. No version has it.
	unknownVersion wire.VersionID = math.MaxUint64 - 1
)

func formatID(n uint64) string { return fmt.Sprintf("%016x", n) }

func parseID(s string) (n uint64, ok bool) {
	n, err := strconv.ParseUint(s, 16, 64)
	return n, err == nil && len(s) == idLength && n > uint64(wire.NullVersion)
}

func formatVersion(id wire.VersionID) string {
	if id == wire.NullVersion {
		return "null"
	}
	return formatID(uint64(id))
}

// parseVersion parses a version ID. It never returns wire.LatestVersion. An ID that a client has kept
// from another server names a version that does not exist.
func parseVersion(s string) (wire.VersionID, error) {
	if n, ok := parseID(s); ok {
		return wire.VersionID(n), nil
	}
	switch {
	case s == "null":
		return wire.NullVersion, nil
	case s == "":
		return 0, invalidArgument("versionId", s, "Version id cannot be the empty string")
	case len(s) <= idLength || len(s) > foreignIDMax || strings.ContainsFunc(s, notInID):
		return 0, invalidArgument("versionId", s, "Invalid version id specified")
	}
	return unknownVersion, nil
}

func notInID(c rune) bool {
	return (c < '0' || c > '9') && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && c != '-' && c != '.'
}

// versionID returns the version that the request names. Some clients send an empty ID for the latest
// version. A DELETE refuses that, because it may also come from an unset variable.
func (r *request) versionID() (wire.VersionID, error) {
	switch id := r.query["versionId"]; {
	case id == nil || id[0] == "" && r.in.Method != del:
		return wire.LatestVersion, nil
	case r.op.versionAction == "":
		return 0, invalidArgument("versionId", id[0], "This operation does not accept a version-id.")
	default:
		return parseVersion(id[0])
	}
}

// uploadID returns the upload that the request names.
func (r *request) uploadID() (ashlar.Inode, error) {
	s := r.query.Get("uploadId")
	n, ok := parseID(s)
	if !ok {
		return 0, noSuchUpload(s)
	}
	return ashlar.Inode(n), nil
}

// partNumber returns the query parameter partNumber, or 0 if there is none.
func (r *request) partNumber() (uint32, error) {
	values := r.query["partNumber"]
	if values == nil {
		return 0, nil
	}
	n, err := strconv.ParseUint(values[0], 10, 32)
	if err != nil || n < 1 || n > wire.PartsMax {
		return 0, invalidArgument("partNumber", values[0], "Part number must be an integer between 1 and 10000, inclusive.")
	}
	return uint32(n), nil
}

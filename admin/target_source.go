package admin

import (
	"errors"
	"net/netip"
	"path"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Source is the backing store of a logical unit: an image, a snapshot of an image, or a file.
type Source struct {
	Pool, Image  string // empty for a file; Image is IMAGE@SNAPSHOT for a snapshot
	Volume, Path string // empty for an image; Path is absolute
}

// ParseSource parses POOL/IMAGE, POOL/IMAGE@SNAPSHOT or VOLUME:/path.
func ParseSource(s string) (Source, error) {
	wrong := func(why string) (Source, error) {
		return Source{}, ashlar.E("source", ashlar.Invalid, strconv.Quote(s), errors.New(why))
	}
	if volume, file, ok := strings.Cut(s, ":"); ok {
		if !config.ValidName(volume) || !strings.HasPrefix(file, "/") || path.Clean(file) == "/" {
			return wrong("specify a file as VOLUME:/path")
		}
		if !utf8.ValidString(file) || strings.ContainsFunc(file, func(r rune) bool { return r < ' ' || r == 0x7f || r == '"' }) {
			return wrong("the path must be UTF-8 without double quotes or control characters")
		}
		return Source{Volume: volume, Path: path.Clean(file)}, nil
	}
	pool, image, _ := strings.Cut(s, "/")
	if pool == "" && image != "" {
		return wrong("a local file cannot back a LUN, because other gateways could not serve it; create an image with `ashlar image create POOL/NAME --size 10GiB`, or specify a file in a volume as VOLUME:/path")
	}
	name, snapshot, cut := strings.Cut(image, "@")
	if !config.ValidName(pool) || !config.ValidName(name) || cut && !config.ValidName(snapshot) {
		return wrong("expected an image (POOL/IMAGE) or a file in a volume (VOLUME:/path)")
	}
	return Source{Pool: pool, Image: image}, nil
}

// FullSource adds the default pool to an image name that has no pool. [ParseSource] and LUN.Source
// require the pool.
func FullSource(s string) string {
	if strings.ContainsAny(s, "/:") {
		return s
	}
	return state.DefaultPool + "/" + s
}

// CutSnapshot splits POOL/IMAGE@SNAPSHOT into the image and the snapshot name. The snapshot name is
// empty if s has none.
func CutSnapshot(s string) (source, snapshot string) {
	if strings.Contains(s, ":") { // a file name may contain '@'
		return s, ""
	}
	source, snapshot, _ = strings.Cut(s, "@")
	return source, snapshot
}

// String returns the text that ParseSource parses.
func (s Source) String() string {
	if s.Path != "" {
		return s.Volume + ":" + s.Path
	}
	return s.Pool + "/" + s.Image
}

// ISCSIPort is the port of iSCSI (RFC 7143 §14).
const ISCSIPort = 3260

// ParsePortal parses ADDR[:PORT], with an IPv6 address in brackets, and returns it with a port.
func ParsePortal(s string) (string, error) {
	if p, err := netip.ParseAddrPort(s); err == nil && p.Port() != 0 {
		return p.String(), nil
	}
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return netip.AddrPortFrom(a, ISCSIPort).String(), nil
	}
	return "", ashlar.E("portal", ashlar.Invalid, strconv.Quote(s), errors.New("expected an IP address with an optional port (default 3260), such as 10.0.0.1:3260 or [fd00::1]:3260"))
}

// ParseModePage parses a mode page in the format of tgt: page:subpage:length:byte:byte... The
// numbers have C syntax, and the bytes exclude the page header.
func ParseModePage(s string) (page, subpage uint8, data []byte, err error) {
	var b []byte
	for f := range strings.SplitSeq(s, ":") {
		n, perr := strconv.ParseUint(f, 0, 8)
		if perr != nil {
			err = perr
		}
		b = append(b, byte(n))
	}
	if err != nil || len(b) < 4 || int(b[2]) != len(b)-3 || b[0] > 0x3e {
		return 0, 0, nil, ashlar.E("mode page", ashlar.Invalid, strconv.Quote(s), errors.New("expected page:subpage:length:byte:..., where length is the number of bytes that follow"))
	}
	return b[0], b[1], b[3:], nil
}

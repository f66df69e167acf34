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

// Source is what is behind a logical unit: an image of a pool, or a snapshot of
// one (IMAGE@SNAPSHOT), or a file of a volume.
type Source struct {
	Pool, Image  string
	Volume, Path string // rooted, "" for an image
}

// ParseSource reads POOL/IMAGE or VOLUME:/path.
func ParseSource(s string) (Source, error) {
	wrong := func(why string) (Source, error) {
		return Source{}, ashlar.E("source", ashlar.Invalid, strconv.Quote(s), errors.New(why))
	}
	if volume, file, ok := strings.Cut(s, ":"); ok {
		if !config.ValidName(volume) || !strings.HasPrefix(file, "/") || path.Clean(file) == "/" {
			return wrong("a file is VOLUME:/path")
		}
		if !utf8.ValidString(file) || strings.ContainsFunc(file, func(r rune) bool { return r < ' ' || r == 0x7f || r == '"' }) {
			return wrong("a path here is UTF-8 without quotes and control characters")
		}
		return Source{Volume: volume, Path: path.Clean(file)}, nil
	}
	pool, image, _ := strings.Cut(s, "/")
	if pool == "" && image != "" {
		return wrong("this is a file of one machine, which others could not serve: make an image with `ashlar image create POOL/NAME --size 10GiB`, or name a file of a volume, VOLUME:/path")
	}
	name, snapshot, cut := strings.Cut(image, "@")
	if !config.ValidName(pool) || !config.ValidName(name) || cut && !config.ValidName(snapshot) {
		return wrong("want an image, POOL/IMAGE, or a file of a volume, VOLUME:/path")
	}
	return Source{Pool: pool, Image: image}, nil
}

// FullSource adds the default pool to an image that is named without one, as people
// do; ParseSource and targets want it in full.
func FullSource(s string) string {
	if strings.ContainsAny(s, "/:") {
		return s
	}
	return state.DefaultPool + "/" + s
}

// CutSnapshot cuts the name of a snapshot off a source, "" if it is none.
func CutSnapshot(s string) (source, snapshot string) {
	if strings.Contains(s, ":") { // a file, whatever it is called
		return s, ""
	}
	source, snapshot, _ = strings.Cut(s, "@")
	return source, snapshot
}

// String returns what ParseSource reads.
func (s Source) String() string {
	if s.Path != "" {
		return s.Volume + ":" + s.Path
	}
	return s.Pool + "/" + s.Image
}

// ISCSIPort is the port of iSCSI (RFC 7143 §14).
const ISCSIPort = 3260

// ParsePortal reads ADDR[:PORT], an IPv6 address in brackets, and returns it
// with its port.
func ParsePortal(s string) (string, error) {
	if p, err := netip.ParseAddrPort(s); err == nil && p.Port() != 0 {
		return p.String(), nil
	}
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return netip.AddrPortFrom(a, ISCSIPort).String(), nil
	}
	return "", ashlar.E("portal", ashlar.Invalid, strconv.Quote(s), errors.New("want an address and, unless it is 3260, a port, as 10.0.0.1:3260 or [fd00::1]:3260"))
}

// ParseModePage reads a mode page as tgt writes it, numbers of any base that C
// has: page:subpage:length:byte:byte... without the header of the page.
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
		return 0, 0, nil, ashlar.E("mode page", ashlar.Invalid, strconv.Quote(s), errors.New("want page:subpage:length:byte:..., with as many bytes"))
	}
	return b[0], b[1], b[3:], nil
}

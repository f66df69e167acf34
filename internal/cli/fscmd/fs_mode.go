package fscmd

import (
	"io/fs"
	"regexp"
	"strconv"
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// ModeChange is a valid mode of chmod(1): an octal number, or symbolic clauses with commas between them.
type ModeChange string

var (
	octalMode    = regexp.MustCompile(`^0?[0-7]{1,4}$`)
	symbolicMode = regexp.MustCompile(`^[ugoa]*([-+=]([rwxXst]*|[ugo]))+$`)
	modeAction   = regexp.MustCompile(`[-+=][^-+=]*`)
)

// The bits that the letters of a symbolic mode stand for.
var (
	classBits      = map[rune]uint32{'u': 0o4700, 'g': 0o2070, 'o': 0o1007, 'a': 0o7777}
	permissionBits = map[rune]uint32{'r': 0o444, 'w': 0o222, 'x': 0o111, 's': 0o6000, 't': 0o1000}
	ClassShift     = map[rune]int{'u': 6, 'g': 3, 'o': 0}
	specialModes   = map[fs.FileMode]uint32{fs.ModeSetuid: 0o4000, fs.ModeSetgid: 0o2000, fs.ModeSticky: 0o1000}
)

// ParseModeChange parses an octal or symbolic mode, as chmod(1) does.
func ParseModeChange(text string) (ModeChange, error) {
	if text = strings.TrimSpace(text); octalMode.MatchString(text) {
		return ModeChange(text), nil
	}
	for clause := range strings.SplitSeq(text, ",") {
		if !symbolicMode.MatchString(clause) {
			return "", cmderr.Usagef("invalid mode %q: must be octal, such as 750, or symbolic, such as g+rwX,o=", text)
		}
	}
	return ModeChange(text), nil
}

// UnixBits returns the permission, setuid, setgid and sticky bits of a mode.
func UnixBits(m fs.FileMode) uint32 {
	bits := uint32(m.Perm())
	for special, bit := range specialModes {
		if m&special != 0 {
			bits |= bit
		}
	}
	return bits
}

// Apply returns the new mode of a file.
func (c ModeChange) Apply(m fs.FileMode) fs.FileMode {
	bits := UnixBits(m)
	if n, err := strconv.ParseUint(string(c), 8, 12); err == nil {
		bits = uint32(n)
	} else {
		for clause := range strings.SplitSeq(string(c), ",") {
			bits = applyModeClause(clause, bits, m.IsDir())
		}
	}
	m = m.Type() | fs.FileMode(bits).Perm()
	for special, bit := range specialModes {
		if bits&bit != 0 {
			m |= special
		}
	}
	return m
}

func applyModeClause(clause string, bits uint32, isDir bool) uint32 {
	var who uint32
	for _, class := range clause[:strings.IndexAny(clause, "-+=")] {
		who |= classBits[class]
	}
	if who == 0 {
		who = classBits['a']
	}
	for _, action := range modeAction.FindAllString(clause, -1) {
		var given uint32
		for _, letter := range action[1:] {
			given |= permissionBits[letter]
			if shift, isClass := ClassShift[letter]; isClass {
				given |= (bits >> shift & 7) * 0o111
			} else if letter == 'X' && (isDir || bits&0o111 != 0) {
				given |= 0o111
			}
		}
		switch given &= who; {
		case action[0] == '+':
			bits |= given
		case action[0] == '-':
			bits &^= given
		case isDir: // a directory keeps its setuid and setgid bits, as with GNU chmod
			bits = bits&^(who&^0o6000) | given
		default:
			bits = bits&^who | given
		}
	}
	return bits
}

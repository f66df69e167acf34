package pdu

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"math/big"
	"strconv"
	"strings"
)

// Pair is a key with its value (RFC 7143 §6.1).
type Pair struct{ Key, Value string }

// Limits of text.
const (
	// TextMax is the most bytes of keys and values that make one exchange,
	// over several PDUs if need be.
	TextMax = 64 << 10
	// KeyMax is the longest name of a key.
	KeyMax = 63
	// ValueMax is the longest value.
	ValueMax = 8192
	// BinaryMax is the longest decoded binary value.
	BinaryMax = 1024
)

var (
	errText   = errors.New("malformed text segment: expected key=value pairs, each ending with a zero byte")
	errNumber = errors.New("the value of an iSCSI parameter is not a number")
	errBinary = errors.New("the value of an iSCSI parameter is not a binary value in hexadecimal or base64")
)

// ParseText reads "key=value\0key=value\0…".
func ParseText(b []byte) ([]Pair, error) {
	var out []Pair
	for len(b) > 0 {
		i := bytes.IndexByte(b, 0)
		if i < 0 {
			return nil, errText
		}
		if i == 0 { // padding that an initiator counted as text
			b = b[1:]
			continue
		}
		key, value, ok := strings.Cut(string(b[:i]), "=")
		if !ok || key == "" || len(key) > KeyMax || len(value) > ValueMax {
			return nil, errText
		}
		out = append(out, Pair{key, value})
		b = b[i+1:]
	}
	return out, nil
}

// AppendText appends "key=value\0".
func AppendText(b []byte, key, value string) []byte {
	b = append(b, key...)
	b = append(b, '=')
	b = append(b, value...)
	return append(b, 0)
}

// ParseNumber reads a numerical value: decimal, or hexadecimal after 0x
// (RFC 7143 §6.1).
func ParseNumber(s string) (uint32, error) {
	base := 10
	if len(s) > 2 && s[0] == '0' && (s[1] == 'x' || s[1] == 'X') {
		s, base = s[2:], 16
	}
	if s == "" || s[0] == '+' || s[0] == '-' {
		return 0, errNumber
	}
	n, err := strconv.ParseUint(s, base, 32)
	if err != nil {
		return 0, errNumber
	}
	return uint32(n), nil
}

// ParseBinary reads a binary value: hexadecimal after 0x, base64 after 0b, or a
// decimal number (RFC 7143 §6.1).
func ParseBinary(s string) ([]byte, error) {
	if len(s) > 2*BinaryMax+2 {
		return nil, errBinary
	}
	var b []byte
	var err error
	switch {
	case strings.HasPrefix(s, "0x"), strings.HasPrefix(s, "0X"):
		if s = s[2:]; len(s)%2 == 1 {
			s = "0" + s
		}
		b, err = hex.DecodeString(s)
	case strings.HasPrefix(s, "0b"), strings.HasPrefix(s, "0B"):
		b, err = base64.StdEncoding.DecodeString(s[2:])
	default:
		if len(s) > 20 || strings.Trim(s, "0123456789") != "" {
			return nil, errBinary
		}
		n, ok := new(big.Int).SetString(s, 10)
		if !ok {
			return nil, errBinary
		}
		b = n.Bytes()
	}
	if err != nil || len(b) == 0 || len(b) > BinaryMax {
		return nil, errBinary
	}
	return b, nil
}

// FormatBinary writes a binary value.
func FormatBinary(b []byte) string { return "0x" + hex.EncodeToString(b) }

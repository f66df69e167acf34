package wire

import (
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite testdata/encodings.txt")

// clearBooleans clears the Boolean fields whose names have the given bit in their checksum.
func clearBooleans(v reflect.Value, bit int) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			clearBooleans(v.Index(i), bit)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Field(i); f.Kind() != reflect.Bool {
				clearBooleans(f, bit)
			} else if f.CanSet() && crc32.ChecksumIEEE([]byte(v.Type().Field(i).Name))>>bit&1 != 0 {
				f.SetBool(false)
			}
		}
	}
}

// fingerprint is the checksum of several sample encodings of a message.
func fingerprint(t *testing.T, k Kind) (sum uint32) {
	for bit := range 16 {
		m := New(k)
		fill(reflect.ValueOf(m), new(uint64), 0)
		normal(m)
		clearBooleans(reflect.ValueOf(m).Elem(), bit)
		b, err := Encode(nil, m)
		if err != nil {
			t.Errorf("%T: %v", m, err)
		}
		sum = crc32.Update(sum, crc32.IEEETable, b)
	}
	return sum
}

// Reordering the fields of a struct changes its encoding. That would break running clients and stored records.
func TestEncodingsDoNotChangeByAccident(t *testing.T) {
	const file = "testdata/encodings.txt"
	var lines []string
	for _, k := range Kinds() {
		lines = append(lines, fmt.Sprintf("%d %s %08x\n", k, reflect.TypeOf(New(k)).Elem().Name(), fingerprint(t, k)))
	}
	if *update {
		if err := os.WriteFile(file, []byte(strings.Join(lines, "")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	recorded := slices.Collect(strings.Lines(string(text)))
	for _, line := range lines {
		if !slices.Contains(recorded, line) {
			t.Errorf("new or changed: %s", line)
		}
	}
	for _, line := range recorded {
		if !slices.Contains(lines, line) {
			t.Errorf("removed or changed: %s", line)
		}
	}
	if t.Failed() {
		t.Log("If the last release can still read these messages, run `go test ./internal/wire -update`.")
	}
}

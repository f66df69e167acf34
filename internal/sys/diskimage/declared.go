package diskimage

import (
	"encoding/binary"
	"path/filepath"
	"slices"
	"strings"
)

// Compressions are the names of the formats that Unpack reads.
var Compressions = []string{"gzip", "xz", "zstd", "bzip2"}

// Declaration is the format of a file according to its name or to the user. The contents alone must never
// decide, because a guest can write the signature of any format to its raw disk.
type Declaration struct {
	Format      string // "raw", one of Containers, or empty if it is not declared
	Compression string // one of Compressions, or empty
}

var compressionExtensions = map[string]string{".gz": "gzip", ".xz": "xz", ".zst": "zstd", ".zstd": "zstd", ".bz2": "bzip2"}

// DeclaredBy returns the declaration in a file name such as disk.qcow2.xz.
func DeclaredBy(name string) (d Declaration) {
	name = strings.ToLower(name)
	if d.Compression = compressionExtensions[filepath.Ext(name)]; d.Compression != "" {
		name = strings.TrimSuffix(name, filepath.Ext(name))
	}
	switch extension := strings.TrimPrefix(filepath.Ext(name), "."); {
	case extension == "raw", strings.HasSuffix(name, "-flat.vmdk"): // VMware's name for a raw extent
		d.Format = "raw"
	case slices.Contains(Containers, extension):
		d.Format = extension
	}
	return d
}

// Unpacks reports whether a file that looks like f is to be decompressed. A container begins with its own
// header, so its compression needs no declaration. A vhd of fixed size is the exception.
func (d Declaration) Unpacks(f Format) bool {
	hasHeader := d.Format != "vhd" && slices.Contains(Containers, d.Format)
	return f.Kind == Compressed && (f.Name == d.Compression || d.Compression == "" && hasHeader)
}

// Converts reports whether a file that looks like f is to be converted.
func (d Declaration) Converts(f Format) bool {
	return f.Kind == Container && (f.Name == d.Format || f.Name == "qcow2" && d.Format == "qcow")
}

// Detect is like the function [Detect] for an uncompressed file. It ignores the parts that a guest can write
// in the declared format.
func (d Declaration) Detect(name string) (Format, error) {
	if d.Format == "raw" {
		return Format{Name: "raw"}, nil
	}
	if d.Format != "vhd" {
		return Detect(name)
	}
	const fixed = 2 // the disk type in the footer
	head, tail, size, err := readEnds(name)
	switch f := detectTail(tail, size); {
	case err != nil || f.Name != "vhd" || binary.BigEndian.Uint32(tail[60:]) != fixed:
		return Detect(name)
	case detectHead(head).Name == "vhd": // qemu-img would read the guest's header instead of the footer
		return Format{"vhd inside a vhd", Unsupported, "head -c -512 FILE >disk.raw"}, nil
	default:
		return f, nil
	}
}

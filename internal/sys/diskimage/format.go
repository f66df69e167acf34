// Package diskimage recognizes the files in which virtual disks are distributed, decompresses them, and
// converts them with qemu-img. It does not use a cluster.
package diskimage

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"strings"
)

// Kind classifies a file by the step that turns it into a raw disk.
type Kind int

// The kinds of files.
const (
	Raw         Kind = iota // the file is the disk
	Compressed              // Unpack decompresses it
	Container               // Convert converts it
	Dependent               // a container that refers to other files, or is a part of a disk
	Unsupported             // another program has to unpack it
)

// Format describes a file.
type Format struct {
	Name string
	Kind Kind
	// Command unpacks or converts a Container, Dependent or Unsupported file. FILE stands for its name.
	Command string
}

// Containers are the names of the formats that Convert reads.
var Containers = []string{"qcow2", "qcow", "qed", "vmdk", "vhdx", "vhd", "vdi"}

const (
	sectorSize = 512
	// headSize is how much of the beginning of a file is examined. It includes the descriptor of a sparse vmdk.
	headSize = 21 * sectorSize
)

// signatures identify formats by fixed bytes.
var signatures = []struct {
	offset int
	magic  string
	Format
}{
	{0, "\x1f\x8b\x08", Format{"gzip", Compressed, ""}},
	{0, "\xfd7zXZ\x00", Format{"xz", Compressed, ""}},
	{0, "\x28\xb5\x2f\xfd", Format{"zstd", Compressed, ""}},
	{4, "1AY&SY", Format{"bzip2", Compressed, ""}}, // the first block, after "BZh" and a digit

	// qemu-img refuses differencing disks of these formats.
	{0, "vhdxfile", container("vhdx", false)},
	{64, "\x7f\x10\xda\xbe", container("vdi", false)},
	// The redo logs of ESX snapshots.
	{0, "COWD", container("vmdk", true)},
	{0, "\xbe\xba\xfe\xca\x00\x00\x00\x00", container("vmdk", true)},

	{257, "ustar", Format{"tar or ova archive", Unsupported, "tar -xf FILE"}},
	{0, "PK\x03\x04", Format{"zip archive", Unsupported, "unzip FILE"}},
	{0, "PK\x07\x08", Format{"split zip archive", Unsupported, "7z x FILE"}},
	{0, "070701", Format{"cpio archive", Unsupported, "cpio -id <FILE"}},
	{0, "070702", Format{"cpio archive", Unsupported, "cpio -id <FILE"}},
	{0, "070707", Format{"cpio archive", Unsupported, "cpio -id <FILE"}},
	{0, "MSWIM\x00\x00\x00", Format{"wim archive", Unsupported, "7z x FILE"}},
	{0, "7z\xbc\xaf\x27\x1c", Format{"7z archive", Unsupported, "7z x FILE"}},
	{0, "Rar!\x1a\x07", Format{"rar archive", Unsupported, "unrar x FILE"}},
	{0, "VMA\x00", Format{"Proxmox vma archive", Unsupported, "vma extract FILE disks"}},
	{0, "\x04\x22\x4d\x18", Format{"lz4", Unsupported, "lz4 -dc FILE >disk.img"}},
	{0, "\x02\x21\x4c\x18", Format{"lz4", Unsupported, "lz4 -dc FILE >disk.img"}},
	{0, "\x89LZO\x00", Format{"lzop", Unsupported, "lzop -dc FILE >disk.img"}},
	{0, "LZIP\x01", Format{"lzip", Unsupported, "lzip -dc FILE >disk.img"}},
	{0, "\x5d\x00\x00", Format{"lzma", Unsupported, "xz -dc FILE >disk.img"}},
	{0, "\x1f\x9d\x90", Format{"compress (.Z)", Unsupported, "gzip -dc FILE >disk.img"}},
	{0, "LRZI\x00", Format{"lrzip", Unsupported, "lrzip -d -o disk.img FILE"}},
	{0, "BZ3v1", Format{"bzip3", Unsupported, "bzip3 -dc FILE >disk.img"}},
	{0, "\x00ntfsclone-image", Format{"ntfsclone", Unsupported, "ntfsclone --restore-image --output disk.img FILE"}},
	{0, "EVF\x09\x0d\x0a\xff\x00", Format{"EWF (E01)", Unsupported, "ewfexport -u -f raw -t disk FILE"}},
	{0, "Bochs Virtual HD Image", Format{"bochs", Unsupported, "qemu-img convert -f bochs -O raw FILE disk.img"}},
	{0, "#!/bin/sh\n#V2.0 Format\n", Format{"cloop", Unsupported, "qemu-img convert -f cloop -O raw FILE disk.img"}},
	{0, "\x3a\xff\x26\xed", Format{"Android sparse", Unsupported, "simg2img FILE disk.img"}},
	{0, "partclone-image", Format{"partclone", Unsupported, "partclone.restore -s FILE -O disk.img --restore_raw_file"}},
	{0, "WithoutFreeSpace", Format{"parallels", Unsupported, "qemu-img convert -f parallels -O raw FILE disk.img"}},
	{0, "WithouFreSpacExt", Format{"parallels", Unsupported, "qemu-img convert -f parallels -O raw FILE disk.img"}},
	{0, "ASHLARDF", Format{"diff", Unsupported, "ashlar image import FILE IMAGE --format diff"}},
	{0, "rbd image v2\n", Format{"rbd export 2", Unsupported, "rbd export --export-format 1 IMAGE disk.img"}},
	{0, "rbd diff v", Format{"rbd diff", Unsupported, "rbd export IMAGE disk.img"}},
}

func container(name string, dependent bool) Format {
	f := Format{name, Container, "qemu-img convert -f " + qemuName(name) + " -O raw FILE disk.img"}
	if dependent {
		f.Kind = Dependent
	}
	return f
}

// Detect returns the format of a file or block device.
func Detect(name string) (Format, error) {
	head, tail, size, err := readEnds(name)
	if err != nil {
		return Format{}, err
	}
	if format := detectHead(head); format.Kind != Raw {
		return format, nil
	}
	return detectTail(tail, size), nil
}

// readEnds returns the beginning, the last sector and the size of a file or block device.
func readEnds(name string) (head, tail []byte, size int64, err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, nil, 0, err
	}
	defer f.Close()
	if size, err = f.Seek(0, io.SeekEnd); err != nil { // Stat has no size for a block device
		return nil, nil, 0, err
	}
	head, tail = make([]byte, min(size, headSize)), make([]byte, min(size, sectorSize))
	if _, err = f.ReadAt(head, 0); err == nil {
		_, err = f.ReadAt(tail, size-int64(len(tail)))
	}
	return head, tail, size, err
}

// detectHead recognizes a file by its beginning. It looks for references to other files itself, because
// qemu-img opens some of them even for `info`.
func detectHead(start []byte) Format {
	head := make([]byte, headSize)
	copy(head, start)
	has := func(offset int, magic string) bool { return bytes.HasPrefix(head[offset:], []byte(magic)) }
	be, le := binary.BigEndian, binary.LittleEndian
	switch {
	case has(0, "QFI\xfb"): // docs/interop/qcow2 of QEMU
		const externalDataFile = 1 << 2
		version, backingFile := be.Uint32(head[4:]), be.Uint64(head[8:]) != 0
		if version == 1 {
			return container("qcow", backingFile)
		}
		return container("qcow2", backingFile || version >= 3 && be.Uint64(head[72:])&externalDataFile != 0)
	case has(0, "QED\x00"):
		const backingFile = 1
		return container("qed", le.Uint64(head[16:])&backingFile != 0)
	case has(0, "conectix"):
		const differencing = 4
		return container("vhd", be.Uint32(head[60:]) == differencing)
	case has(0, "KDMV"):
		// Without a capacity the file is only a list of extents. Without its own descriptor it is one extent of several.
		capacity, descriptor := le.Uint64(head[12:]), string(head[sectorSize:])
		whole := strings.Contains(descriptor, `"monolithicSparse"`) || strings.Contains(descriptor, `"streamOptimized"`)
		return container("vmdk", capacity == 0 || !whole || strings.Contains(descriptor, "parentFileNameHint"))
	case le.Uint32(head)&^0xf == 0x184d2a50: // a skippable frame (RFC 8878, section 3.1.2), as pzstd writes first
		return Format{"zstd", Compressed, ""}
	case isVMDKDescriptor(head):
		return container("vmdk", true)
	}
	for _, s := range signatures {
		if has(s.offset, s.magic) {
			return s.Format
		}
	}
	return Format{Name: "raw"}
}

// isVMDKDescriptor reports whether a file begins with the text that lists the extents of a vmdk.
func isVMDKDescriptor(head []byte) bool {
	text, _, _ := bytes.Cut(head, []byte{0})
	return bytes.Contains(text, []byte("createType")) && bytes.Contains(text, []byte("CID"))
}

// detectTail recognizes the formats that have only a footer.
func detectTail(tail []byte, size int64) Format {
	switch {
	case len(tail) < sectorSize:
	case bytes.HasPrefix(tail, []byte("conectix")) && binary.BigEndian.Uint64(tail[48:]) == uint64(size-sectorSize):
		return container("vhd", false) // of fixed size
	case bytes.HasPrefix(tail, []byte("koly\x00\x00\x00\x04")):
		return Format{"dmg", Unsupported, "qemu-img convert -f dmg -O raw FILE disk.img"}
	}
	return Format{Name: "raw"}
}

package diskimage

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withDisk changes to a new directory that has the file disk, and returns its content.
func withDisk(t *testing.T) []byte {
	t.Chdir(t.TempDir())
	disk := make([]byte, 1<<20)
	random := rand.NewChaCha8([32]byte{})
	_, _ = random.Read(disk[:4096]) // never fails
	_, _ = random.Read(disk[300<<10 : 500<<10])
	check(t, os.WriteFile("disk", disk, 0o600))
	return disk
}

// shell runs a command, or skips the test if its program is not installed.
func shell(t *testing.T, command string) {
	t.Helper()
	if _, err := exec.LookPath(strings.Fields(command)[0]); err != nil {
		t.Skip(err)
	}
	if out, err := exec.CommandContext(t.Context(), "sh", "-ec", command).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
}

func wantFile(t *testing.T, name string, want []byte) {
	t.Helper()
	got, err := os.ReadFile(name)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes that are not the disk: %v", name, len(got), err)
	}
}

func TestContainersAreDetectedAndConverted(t *testing.T) {
	for options, want := range map[string]string{
		"qcow2 -o preallocation=metadata": "qcow2", "qcow2 -o extended_l2=on": "qcow2",
		"qcow2": "qcow2", "qcow2 -c -o compat=0.10": "qcow2", "qcow": "qcow", "qed": "qed", "vdi": "vdi", "vhdx": "vhdx",
		"vmdk": "vmdk", "vmdk -o subformat=streamOptimized": "vmdk", "vpc -o force_size": "vhd", "vpc -o force_size,subformat=fixed": "vhd",
	} {
		t.Run(options, func(t *testing.T) {
			disk := withDisk(t)
			shell(t, "qemu-img convert -O "+options+" disk ./nbd:in")
			f, err := Detect("nbd:in")
			if err != nil || f.Name != want || f.Kind != Container {
				t.Fatalf("%+v, %v", f, err)
			}
			var done uint64
			check(t, Check(t.Context(), f.Name, "nbd:in"))
			check(t, Convert(t.Context(), f.Name, "nbd:in", "raw", "out", func(percent uint64) { done = percent }))
			if wantFile(t, "out", disk); done != 100 {
				t.Errorf("progress ends at %d", done)
			}
		})
	}
}

func TestFilesThatAreNoWholeDiskAreRecognized(t *testing.T) {
	const create = "qemu-img create -f "
	for command, want := range map[string]Kind{
		create + "qcow2 -F raw -b disk in":                                                 Dependent,
		create + "qcow2 -o data_file=data in 1M":                                           Dependent,
		create + "qcow -F raw -b disk in":                                                  Dependent,
		create + "qed -F raw -b disk in":                                                   Dependent,
		create + "vmdk -o subformat=monolithicFlat in 1M":                                  Dependent,
		create + "vmdk base 1M; " + create + "vmdk -F vmdk -b base in":                     Dependent,
		create + "vmdk -o subformat=twoGbMaxExtentSparse a.vmdk 1M; mv a-s001.vmdk in":     Dependent,
		create + `vpc in 1M; printf '\4' | dd of=in bs=1 seek=63 conv=notrunc status=none`: Dependent,
		"tar -cf in disk": Unsupported,
		"cp disk in":      Raw,
		"touch in":        Raw,
	} {
		t.Run("", func(t *testing.T) {
			withDisk(t)
			shell(t, command)
			if f, err := Detect("in"); err != nil || f.Kind != want {
				t.Errorf("%s: %+v, %v", command, f, err)
			}
		})
	}
}

func TestATruncatedContainerIsRefused(t *testing.T) {
	for _, options := range []string{"qcow2", "qcow", "vmdk", "qed", "vdi", "vhd", "vhdx -o block_size=1M"} {
		t.Run(options, func(t *testing.T) {
			withDisk(t)
			format, more, _ := strings.Cut(options, " ")
			shell(t, "qemu-img convert -O "+qemuName(format)+" "+more+" disk whole")
			whole, err := os.ReadFile("whole")
			check(t, err)
			if format == "vhd" {
				whole = whole[:len(whole)-1<<20] // the last block has 2 MiB, and the disk fills only half of it
			}
			for _, missing := range []int{100, 30 << 10, 150 << 10} {
				check(t, os.WriteFile("in", whole[:len(whole)-missing], 0o600))
				if Check(t.Context(), format, "in") == nil && Convert(t.Context(), format, "in", "raw", "out", func(uint64) {}) == nil {
					t.Errorf("it is converted without its last %d bytes", missing)
				}
			}
		})
	}
}

// The geometry in the footer of a vhd file is rounded down. The disk has the size that the footer gives in bytes.
func TestAVHDKeepsTheSectorsBeyondItsGeometry(t *testing.T) {
	disk := withDisk(t)
	shell(t, "qemu-img convert -O vpc -o force_size,subformat=fixed disk in")
	file, err := os.ReadFile("in")
	check(t, err)
	footer := file[len(disk):]
	copy(footer[28:], "vbox")                  // the creator
	copy(footer[56:], []byte{0, 30, 4, 17})    // cylinders, heads and sectors
	binary.BigEndian.PutUint32(footer[64:], 0) // the checksum
	var sum uint32
	for _, b := range footer {
		sum += uint32(b)
	}
	binary.BigEndian.PutUint32(footer[64:], ^sum)
	check(t, os.WriteFile("a,b.vhd", file, 0o600))
	check(t, Check(t.Context(), "vhd", "a,b.vhd"))
	check(t, Convert(t.Context(), "vhd", "a,b.vhd", "raw", "out", func(uint64) {}))
	wantFile(t, "out", disk)
}

func TestEverySkippableFrameBeginsAZstdFile(t *testing.T) {
	disk := withDisk(t)
	encoder, err := zstd.NewWriter(nil)
	check(t, err)
	for _, magic := range []string{"\x50\x2a\x4d\x18", "\x5f\x2a\x4d\x18"} {
		check(t, unpack(t, "zstd", encoder.EncodeAll(disk, []byte(magic+"\x01\x00\x00\x00x"))))
		wantFile(t, "out", disk)
	}
}

func unpack(t *testing.T, compression string, packed []byte) error {
	s, err := Unpack(bytes.NewReader(packed), Declaration{Compression: compression})
	if err != nil {
		return err
	}
	defer s.Close()
	return WriteSparse(t.Context(), "out", s)
}

func TestCompressedFilesAreUnpackedWholeOrNotAtAll(t *testing.T) {
	for _, command := range []string{"gzip <disk", "xz <disk", "xz -T2 --block-size=300K <disk", "zstd <disk", "bzip2 <disk"} {
		t.Run(command, func(t *testing.T) {
			disk := withDisk(t)
			shell(t, command+" >in")
			packed, err := os.ReadFile("in")
			check(t, err)
			compression := strings.Fields(command)[0]
			check(t, unpack(t, compression, packed))
			wantFile(t, "out", disk)
			check(t, unpack(t, compression, bytes.Repeat(packed, 2))) // as parallel compressors write
			wantFile(t, "out", bytes.Repeat(disk, 2))
			// 12, 24 and 40 bytes from the ends are boundaries of xz blocks.
			for _, size := range []int{10, 12, 13, 24, len(packed) / 2, len(packed) - 40, len(packed) - 24, len(packed) - 1} {
				if err := unpack(t, compression, packed[:size]); err == nil {
					t.Errorf("the first %d of %d bytes are accepted", size, len(packed))
				}
			}
		})
	}
}

func TestANameDeclaresAFormatAndACompression(t *testing.T) {
	for name, want := range map[string]Declaration{
		"a.QCOW2.xz": {"qcow2", "xz"}, "a.raw": {"raw", ""}, "a-flat.vmdk": {"raw", ""}, "a.img.gz": {"", "gzip"},
		"a.img": {}, "a.qcow2/disk": {}, "a.gz.raw": {"raw", ""}, "/dev/sdb": {}, "-": {},
	} {
		if got := DeclaredBy(name); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestOnlyTheDeclaredCompressionIsUnpacked(t *testing.T) {
	withDisk(t)
	shell(t, "gzip <disk >inner; gzip <inner >in")
	inner, err := os.ReadFile("inner")
	check(t, err)
	packed, err := os.ReadFile("in")
	check(t, err)
	for compression, want := range map[string][]byte{"gzip": inner, "": packed} {
		check(t, unpack(t, compression, packed))
		wantFile(t, "out", want)
	}
	if unpack(t, "xz", packed) == nil {
		t.Error("gzip data is accepted as xz")
	}
}

func TestTheGuestOfAFixedVHDCannotChooseItsFormat(t *testing.T) {
	for inner, want := range map[string]Kind{"qcow2": Container, "vpc": Unsupported} {
		withDisk(t)
		shell(t, "qemu-img create -f "+inner+" disk 4M; truncate -s 1M disk; qemu-img convert -f raw -O vpc -o force_size,subformat=fixed disk in")
		if f, err := (Declaration{Format: "vhd"}).Detect("in"); err != nil || f.Kind != want || !strings.HasPrefix(f.Name, "vhd") {
			t.Errorf("the guest has written %s: %+v, %v", inner, f, err)
		}
	}
}

func FuzzDetect(f *testing.F) {
	for _, s := range signatures {
		f.Add(append(make([]byte, s.offset), s.magic...))
	}
	for _, magic := range []string{"QFI\xfb", "QED\x00", "KDMV", "conectix", "\x50\x2a\x4d\x18"} {
		f.Add([]byte(magic))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, format := range []Format{detectHead(b), detectTail(b, int64(len(b)))} {
			if format.Name == "" || format.Kind >= Container && format.Command == "" {
				t.Errorf("%+v", format)
			}
		}
		if s, err := Unpack(bytes.NewReader(b), Declaration{Format: "qcow2"}); err == nil {
			defer s.Close()
			if got, _ := io.ReadAll(io.LimitReader(s, 1<<20)); detectHead(b).Kind != Compressed && !bytes.HasPrefix(b, got) {
				t.Error("bytes that are not compressed have changed")
			}
		}
	})
}

package imagecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/sys/diskimage"
	"github.com/ashlarfs/ashlar/internal/sys/vfs"
)

// transferState is the suffix of the file that records the progress of a transfer.
const transferState = ".ashlar-transfer"

// rawName is the suffix of the temporary file that qemu-img converts from or to. An existing file with this suffix is
// a leftover, and is overwritten.
const rawName = ".ashlar-raw"

// halfName is added to the name of a file that an image, or changes, are copied to, until
// all of it is there.
const halfName = ".ashlar-half"

// pipe is standard input or output.
const pipe = "-"

// checkExportFormat refuses formats that are not known, and qcow2 without qemu-img.
func checkExportFormat(format string) error {
	switch format {
	case "raw", "diff":
		return nil
	case "qcow2":
		if !diskimage.CanConvert() {
			return cmderr.Hintf(cmderr.Usagef("the format qcow2 needs qemu-img, which is not installed"), "install qemu-utils (Debian) or qemu-img (RHEL), or use --format raw")
		}
		return nil
	}
	return cmderr.Usagef("invalid --format %q: must be raw, qcow2 or diff", format)
}

// convert has qemu-img convert a file, with a progress bar.
func convert(ctx context.Context, inv *command.Invocation, fromFormat, from, toFormat, to string) error {
	b := command.NewBar(inv, "converting", 100, false)
	err := diskimage.Convert(ctx, fromFormat, from, toFormat, to, func(percent uint64) { b.Set(percent, 100) })
	b.Done(err)
	return err
}

// publish gives a file that is whole its name, which nothing else has got meanwhile.
func publish(file string) error {
	half := file + halfName
	switch err := RenameNoReplace(half, file); {
	case errors.Is(err, os.ErrExist):
		return command.Failf(ashlar.Exist, "cannot export to %s: another process created the file during the export; the complete export is in %s", file, half)
	case err != nil:
		return fmt.Errorf("rename %s: %w", half, err)
	}
	return vfs.OS.SyncDir(filepath.Dir(file))
}

// renameIfAbsent renames a file unless the new name exists. The check and the rename are not atomic.
func renameIfAbsent(from, to string) error {
	if _, err := os.Lstat(to); err == nil {
		return os.ErrExist
	}
	return os.Rename(from, to)
}

// convertExport makes a file of its raw copy, which is kept until all of it is there.
func convertExport(ctx context.Context, inv *command.Invocation, raw, format, file string) error {
	if err := convert(ctx, inv, "raw", raw, format, file+halfName); err != nil {
		return err
	}
	if err := publish(file); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(raw+transferState), os.Remove(raw)) // the first may not have been made
}

// converted reports whether an interrupted import has already converted the current content of a file. It uses
// the file's ctime, because wget, mv and cp -p can replace a file and give it an old mtime.
func converted(file, raw string) bool {
	_, err := os.Stat(raw + transferState)
	changed, ferr := changeTime(file)
	to, terr := os.Stat(raw)
	return err == nil && ferr == nil && terr == nil && to.Size() != 0 && !changed.After(to.ModTime())
}

// lockConverted has a file that qemu-img makes to this process, until it is closed.
func lockConverted(name string) (io.Closer, error) {
	l, err := vfs.OS.Lock(name)
	if vfs.Taken(err) {
		err = cmderr.Hintf(err, "wait for the other import or export that uses this file to finish")
	}
	return l, err
}

// transferStatePath returns the file that records the progress of a transfer, or "" if it cannot be next to file.
func transferStatePath(file string) string {
	f, err := os.CreateTemp(filepath.Dir(file), "*"+transferState)
	if err != nil {
		return ""
	}
	if errors.Join(f.Close(), os.Remove(f.Name())) != nil {
		return ""
	}
	return file + transferState
}

func newImageExportCmd(inv *command.Invocation) *cobra.Command {
	var format, since string
	var overwrite bool
	c := &cobra.Command{
		Use: "export IMAGE FILE", Short: "copy an image to a file",
		Long: `Copies an image, or a snapshot (IMAGE@SNAPSHOT), to a new file. A raw file is
sparse: it has holes where the image has no data. The command reads the raw copy
back and verifies its checksums. For qcow2, you need qemu-img, and space for a
temporary raw copy next to FILE.

The copy shows the image at one instant, even while it is in use. The command
takes a temporary snapshot for that, which ends with the command. Like every
snapshot, it lacks the data that is still cached on the client.

The incomplete file is named FILE` + halfName + `. To resume the interrupted export
of a snapshot, repeat the command. Any other export starts over.

With --overwrite, FILE can be an unused block device that is large enough.

With --since, the export is incremental: FILE contains only the changes after an
older snapshot, in Ashlar's "diff" format. You can import this file into an
image that has the older snapshot. For an incremental export, FILE can be - for
standard output.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image export disk1 /backup/disk1.raw
  ashlar image export fast/db /backup/db.qcow2 --format qcow2
  ashlar image export disk1@tuesday /dev/sdb --overwrite
  ashlar image export disk1@tuesday /backup/tuesday.diff --since monday
  ashlar image export disk1@tuesday - --since monday | ssh backup ashlar image import - disk1 --format diff`,
		Args: command.Args(2, 2), ValidArgsFunction: CompleteImages(inv),
		RunE: func(c *cobra.Command, a []string) error {
			if since != "" && !c.Flags().Changed("format") {
				format = "diff"
			}
			if err := checkExportFormat(format); err != nil {
				return err
			}
			if d := diskimage.DeclaredBy(a[1]); format == "raw" && !c.Flags().Changed("format") && (d.Compression != "" || cmp.Or(d.Format, "raw") != "raw") {
				return cmderr.Hintf(cmderr.Usagef("cannot export to %s: the file would be raw and uncompressed, but an import would trust its name", a[1]),
					"end the name with .raw, or add --format")
			}
			if (format == "diff") != (since != "") {
				return cmderr.Usagef("--format diff requires --since, and --since works only with --format diff")
			}
			if overwrite && format != "raw" {
				return cmderr.Usagef("--overwrite works only for a raw export to a block device")
			}
			if format == "diff" {
				return exportDiff(c.Context(), inv, since, a[0], a[1])
			}
			if a[1] == pipe {
				return cmderr.Hintf(cmderr.Usagef("cannot export a full image to a pipe, because the copy must be read back for verification"),
					"to write to a pipe, run `ashlar nbd serve IMAGE@SNAPSHOT --socket S`, and then nbdcopy 'nbd+unix:///?socket=S' -")
			}
			return runImageExport(c.Context(), inv, format, a[0], a[1], overwrite)
		},
	}
	c.Flags().StringVar(&format, "format", "raw", "format of FILE: raw, qcow2 or diff")
	c.Flags().StringVar(&since, "since", "", "export only the changes after this snapshot; implies --format diff")
	c.Flags().BoolVar(&overwrite, "overwrite", false, "allow FILE to be a block device, and destroy its contents")
	return c
}

func runImageExport(ctx context.Context, inv *command.Invocation, format, name, file string, overwrite bool) error {
	var err error
	switch st, serr := os.Stat(file); {
	case format == "raw" && serr == nil && st.Mode().Type() == os.ModeDevice:
		err = exportDevice(ctx, inv, name, file, overwrite)
	case overwrite:
		err = cmderr.Usagef("cannot use --overwrite: %s is not a block device", file)
	default:
		err = exportFile(ctx, inv, format, name, file)
	}
	if err == nil {
		inv.Sayf("exported image %s to %s", name, file)
	}
	return err
}

// exportFile copies an image to a file that is not there yet, and is when it is whole.
func exportFile(ctx context.Context, inv *command.Invocation, format, name, file string) error {
	if _, err := os.Lstat(file); err == nil {
		return command.Failf(ashlar.Exist, "cannot export to %s: the file already exists", file)
	}
	half := file + halfName
	l, err := lockConverted(half)
	if err != nil {
		return err
	}
	defer l.Close()
	raw := half
	if format != "raw" {
		raw = file + rawName
	}
	flags := os.O_RDWR | os.O_CREATE
	if _, err := os.Stat(raw + transferState); err != nil {
		flags |= os.O_TRUNC // left over, and what of it is good is not known
	}
	err = WithImages(ctx, inv, func(cl *client.Client) error {
		return exportRaw(ctx, inv, cl, name, func() (*os.File, error) { return os.OpenFile(raw, flags, 0o600) }, transferStatePath(raw))
	})
	switch {
	case err != nil:
		return errors.Join(err, removeEmpty(half))
	case raw != half:
		return convertExport(ctx, inv, raw, format, file)
	}
	if err := publish(file); err != nil {
		return err
	}
	return os.RemoveAll(raw + transferState) // there may be none
}

// removeEmpty removes a file that nothing was written to.
func removeEmpty(name string) error {
	if st, err := os.Stat(name); err != nil || st.Size() > 0 {
		return err
	}
	return os.Remove(name)
}

// exportDevice overwrites a block device with an image.
func exportDevice(ctx context.Context, inv *command.Invocation, name, file string, overwrite bool) error {
	if !overwrite {
		return cmderr.Hintf(command.Failf(ashlar.Exist, "cannot export to %s: the destination is a block device", file), "add --overwrite to replace the contents of the device")
	}
	state := transferStatePath(file)
	err := WithImages(ctx, inv, func(cl *client.Client) error {
		// Refused if it is mounted.
		return exportRaw(ctx, inv, cl, name, func() (*os.File, error) { return os.OpenFile(file, os.O_RDWR|os.O_EXCL, 0) }, state)
	})
	if err == nil && state != "" {
		err = os.RemoveAll(state)
	}
	return err
}

// exportRaw copies an image to the file that open returns. It keeps the progress file.
func exportRaw(ctx context.Context, inv *command.Invocation, cl *client.Client, name string, open func() (*os.File, error), state string) error {
	img, err := cl.OpenImage(ctx, name, client.OpenImage{ReadOnly: true})
	if err != nil {
		return err
	}
	defer func() { _ = img.Close(ctx) }() // nothing was written
	f, err := open()
	if err != nil {
		return err
	}
	b := command.NewBar(inv, "exporting", img.Size(), true)
	err = img.Export(ctx, f, client.Transfer{State: state, KeepState: true, Progress: func(done uint64) { b.Set(done, img.Size()) }})
	b.Done(err)
	return errors.Join(err, f.Close())
}

func newImageImportCmd(inv *command.Invocation) *cobra.Command {
	var format, compression string
	given := field.Changes{}
	var length string
	c := &cobra.Command{
		Use: "import FILE IMAGE", Short: "create an image from a file",
		Long: `Creates an image from a file, a block device, or standard input (-). Large
holes use no space. Except for a diff, the command reads the image back and
verifies its checksums. Until the import is complete, the image is named
IMAGE.incoming. The command fails if FILE is mounted, is open for writing, or is
modified during the import.

The name of FILE gives its format, as in disk.raw or disk.qcow2.xz. The
extensions .gz, .xz, .zst and .bz2 are decompressed. The formats qcow2, qcow,
qed, vmdk, vhdx, vhd and vdi are converted, which needs qemu-img. Archives, and
images that refer to other files, are rejected, and the error shows the command
that converts them.

A guest can write any content to a raw disk, so the content alone never decides.
If it looks like a format that the name does not give, the command fails, and
you must add --format or --compression. "--format raw" without --compression
imports the bytes unchanged.

Decompression, conversion and pipes need temporary space for the disk's data in
the directory that contains FILE. If FILE is a pipe, a device or in a read-only
directory, the command uses $TMPDIR instead, or /var/tmp if TMPDIR is not set.
A raw disk from standard input needs no temporary space if you give its --size.

To resume an interrupted import, repeat the command. For a pipe, a device that
is not raw, or a read-only directory, delete IMAGE.incoming and start over. A
raw file's progress is recorded in FILE` + transferState + `.

With "--format diff", FILE is an incremental export from "ashlar image export
--since". IMAGE must have the older snapshot, be unchanged since then, and not
be open for writing. You can also resume an incremental import.

` + exit.Help(exit.OK, exit.Failed, exit.Usage, exit.NotFound, exit.Unavailable),
		Example: `  ashlar image import debian.raw disk1
  ashlar image import debian.qcow2 fast/disk1
  curl -fsS https://example.com/disk.raw.xz | ashlar image import - disk1 --compression xz
  ashlar image import ubuntu-cloudimg.img disk1 --format qcow2
  ashlar image import tuesday.diff copy/disk1 --format diff`,
		Args: command.Args(2, 2),
		RunE: func(c *cobra.Command, a []string) error {
			block := schema.Images.New(given).BlockSize
			if length != "" {
				if a[0] != pipe || format != "raw" || compression != "" {
					return cmderr.Usagef("--size works only for standard input (-) with --format raw, and without --compression")
				}
				return runStreamImport(c.Context(), inv, block, length, a[1])
			}
			return runImageImport(c.Context(), inv, format, compression, block, a[0], a[1])
		},
	}
	c.Flags().StringVar(&format, "format", "auto", "format of FILE: auto (from its name), raw, diff, or a disk format such as qcow2, which FILE is checked against")
	c.Flags().StringVar(&compression, "compression", "", "compression of FILE: gzip, xz, zstd or bzip2 (default: from its name)")
	c.Flags().StringVar(&length, "size", "", "exact size of the disk on standard input; needs --format raw")
	inv.AddCreateFlags(c, given, schema.Images.Only("block-size").Fields)
	return c
}

func runImageImport(ctx context.Context, inv *command.Invocation, format, compression string, block uint32, file, name string) error {
	if format == "diff" {
		if compression != "" {
			return cmderr.Usagef("--compression does not work with --format diff; decompress the file into a pipe instead")
		}
		return importDiff(ctx, inv, file, name)
	}
	source, err := newImportSource(inv, file, format, compression)
	if err != nil {
		return err
	}
	if st, err := os.Stat(file); file != pipe && err == nil && (st.Mode().IsRegular() || st.Mode().Type() == os.ModeDevice) {
		if err := CheckUnused(file, FileWriters()); err != nil {
			return err
		}
	}
	// Decompressing and converting take long, so a wrong name has to fail first.
	if err := WithImages(ctx, inv, func(cl *client.Client) error { return checkImageAbsent(ctx, cl, name) }); err != nil {
		return err
	}
	raw, err := source.prepare(ctx)
	if err == nil {
		err = WithImages(ctx, inv, func(cl *client.Client) error { return importRaw(ctx, inv, cl, block, raw, name) })
	}
	if cleanErr := source.cleanUp(); err != nil || cleanErr != nil {
		return cmp.Or(err, cleanErr)
	}
	inv.Sayf("imported %s into image %s", file, name)
	return nil
}

func checkImageAbsent(ctx context.Context, cl *client.Client, name string) error {
	_, err := cl.Image(ctx, name)
	switch {
	case err == nil:
		return command.Failf(ashlar.Exist, "cannot import into image %s: the image already exists", name)
	case errors.Is(err, ashlar.NotExist):
		return nil
	}
	return err
}

func importRaw(ctx context.Context, inv *command.Invocation, cl *client.Client, block uint32, file, name string) error {
	in, err := CopyIn(ctx, inv, cl, block, file, name)
	if err != nil {
		return err
	}
	return errors.Join(in.Publish(ctx), in.Close(ctx))
}

// IncomingImage is a completely imported image that still has its temporary name. Until it is published, a repeated
// import only verifies its contents.
type IncomingImage struct {
	*client.Image
	cl          *client.Client
	name, state string
}

// Publish gives an image its name while it is owned: another import may wait to go on with it.
func (i *IncomingImage) Publish(ctx context.Context) error {
	if err := i.cl.RenameImage(ctx, i.name+client.ImageIncoming, i.name); err != nil {
		return err
	}
	return os.RemoveAll(i.state) // there may be none
}

// Close releases the image, even if the command was canceled.
func (i *IncomingImage) Close(ctx context.Context) error {
	return i.Image.Close(context.WithoutCancel(ctx))
}

// CopyIn copies a file to a new image, or resumes an interrupted copy.
func CopyIn(ctx context.Context, inv *command.Invocation, cl *client.Client, block uint32, file, name string) (*IncomingImage, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	total, err := f.Seek(0, 2) // a block device, too
	if err != nil {
		return nil, err
	}
	n := (uint64(total) + uint64(block) - 1) / uint64(max(block, 1)) * uint64(block)
	if err := checkImageAbsent(ctx, cl, name); err != nil {
		return nil, err
	}
	state := transferStatePath(file)
	_, broken := os.Stat(state)
	_, err = cl.CreateImage(ctx, name+client.ImageIncoming, client.CreateImage{Size: n, BlockSize: block})
	if err != nil && (broken != nil || !errors.Is(err, ashlar.Exist)) {
		return nil, explainLeftoverImport(err, name)
	}
	img, err := cl.OpenIncoming(ctx, name+client.ImageIncoming, broken == nil)
	if err != nil {
		return nil, err
	}
	in := &IncomingImage{img, cl, name, state}
	b := command.NewBar(inv, "importing", n, true)
	err = img.Import(ctx, f, client.Transfer{State: state, KeepState: true, Progress: func(done uint64) { b.Set(done, n) }})
	b.Done(err)
	if err != nil {
		return nil, errors.Join(err, in.Close(ctx))
	}
	return in, nil
}

// explainLeftoverImport adds the next step to an error from the creation of an import's image.
func explainLeftoverImport(err error, name string) error {
	if errors.Is(err, ashlar.Exist) {
		return cmderr.Hintf(err, "an earlier import was interrupted and cannot be resumed: run `ashlar image delete %s`, then import again", name+client.ImageIncoming)
	}
	return err
}

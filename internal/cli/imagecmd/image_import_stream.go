package imagecmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// streamPiece is the size of one write of a streamed import. A piece of zeros stays a hole.
const streamPiece = 1 << 20

func runStreamImport(ctx context.Context, inv *command.Invocation, block uint32, length, name string) error {
	size, err := config.ParseSize(length)
	if err != nil {
		return cmderr.Usagef("--size must give the size of the disk: %v", err)
	}
	if err := WithImages(ctx, inv, func(cl *client.Client) error { return importStream(ctx, inv, cl, block, size, name) }); err != nil {
		return err
	}
	inv.Sayf("imported %s into image %s", pipe, name)
	return nil
}

// importStream imports a raw disk of a known size from standard input, without a temporary file.
// It cannot be resumed, so it deletes its incomplete image after an error.
func importStream(ctx context.Context, inv *command.Invocation, cl *client.Client, block uint32, size uint64, name string) error {
	if err := checkImageAbsent(ctx, cl, name); err != nil {
		return err
	}
	partial := name + client.ImageIncoming
	if _, err := cl.CreateImage(ctx, partial, client.CreateImage{Size: size, BlockSize: block}); err != nil {
		return explainLeftoverImport(err, name)
	}
	img, err := cl.OpenIncoming(ctx, partial, false)
	if err != nil {
		return err
	}
	in := &IncomingImage{Image: img, cl: cl, name: name}
	b := command.NewBar(inv, "importing", size, true)
	err = copyStream(ctx, img, progressReader{inv.In, b})
	if b.Done(err); err != nil {
		return errors.Join(err, in.Close(ctx), cl.DeleteImage(context.WithoutCancel(ctx), partial, false))
	}
	return errors.Join(in.Publish(ctx), in.Close(ctx))
}

// copyStream fills an empty image from a stream of exactly its size, and reads the data back.
func copyStream(ctx context.Context, img *client.Image, from io.Reader) error {
	type piece struct {
		off, n uint64
		sum    uint32
	}
	var written []piece
	buf, zeros := make([]byte, streamPiece), make([]byte, streamPiece)
	for off := uint64(0); off < img.Size(); off += streamPiece {
		p := buf[:min(streamPiece, img.Size()-off)]
		if n, err := io.ReadFull(from, p); err != nil {
			return fmt.Errorf("cannot import standard input: it ends after %d of the %d bytes of --size: %w", off+uint64(n), img.Size(), err)
		}
		if bytes.Equal(p, zeros[:len(p)]) {
			continue
		}
		if err := img.WriteAt(ctx, p, off, false); err != nil {
			return err
		}
		written = append(written, piece{off, uint64(len(p)), crc32.ChecksumIEEE(p)})
	}
	if n, _ := io.ReadFull(from, buf[:1]); n > 0 {
		return cmderr.Usagef("cannot import standard input: it is longer than the %d bytes of --size", img.Size())
	}
	if err := img.Sync(ctx); err != nil {
		return err
	}
	for _, p := range written {
		if err := img.ReadAt(ctx, buf[:p.n], p.off); err != nil {
			return err
		}
		if crc32.ChecksumIEEE(buf[:p.n]) != p.sum {
			return command.Failf(ashlar.Corrupt, "cannot import standard input: the image has other data at offset %d; repeat the import", p.off)
		}
	}
	return nil
}

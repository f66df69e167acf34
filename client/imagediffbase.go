package client

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/ashlarfs/ashlar"
)

// A snapshot that was taken after the import of a raw file has no identity in common with its original. A diff
// therefore has checksums of its older snapshot. They cover only samples, so that an incremental export does
// not read the whole image.
const (
	diffSamples    = 128
	diffSampleSize = 1 << 20
)

// imageSample is the checksum of 1 MiB of a snapshot, or of the rest of it.
type imageSample struct {
	Offset uint64 `json:"offset"` // in bytes
	CRC    uint32 `json:"crc"`    // CRC-32C
}

// sampleBase divides the older snapshot of a diff into equal parts, and returns a sample of each. It leaves
// out a sample that has an unreadable block, because the diff does not need that block.
func sampleBase(ctx context.Context, older, newer *Image) (samples []imageSample, _ error) {
	size, buf := older.Size(), make([]byte, diffSampleSize)
	part := (size + diffSamples*diffSampleSize - 1) / (diffSamples * diffSampleSize) * diffSampleSize
	for start := uint64(0); start < size; start += part {
		var s imageSample
		off, err := firstInUse(ctx, older, newer, start, min(part, transferLook, size-start))
		if err == nil {
			s, err = older.sample(ctx, off-off%diffSampleSize, buf)
		}
		switch {
		case err == nil:
			samples = append(samples, s)
		case !errors.Is(err, ashlar.IO) && !errors.Is(err, ashlar.Corrupt):
			return nil, err
		}
	}
	return samples, nil
}

// firstInUse returns the offset in a range at which a wrong base most likely differs: the first change, or
// else the first data, or else the start.
func firstInUse(ctx context.Context, older, newer *Image, off, n uint64) (_ uint64, err error) {
	var runs [][2]uint64
	if off < newer.Size() {
		runs, err = newer.Changed(ctx, older, off, min(n, newer.Size()-off))
	}
	if err == nil && len(runs) == 0 {
		runs, err = older.Data(ctx, off, n)
	}
	if len(runs) > 0 {
		off = runs[0][0]
	}
	return off, err
}

func (i *Image) sample(ctx context.Context, off uint64, buf []byte) (imageSample, error) {
	if off >= i.Size() {
		return imageSample{}, badDiff("the diff file is damaged: a sample lies beyond the end of the image")
	}
	buf = buf[:min(uint64(len(buf)), i.Size()-off)]
	err := i.ReadAt(ctx, buf, off)
	return imageSample{off, crc32.Checksum(buf, castagnoli)}, err
}

// checkSamples fails if a snapshot differs from the samples of a diff.
func (c *Client) checkSamples(ctx context.Context, base imageName, d *ImageDiff, samples []imageSample) (err error) {
	img, err := c.OpenImage(ctx, base.String(), OpenImage{ReadOnly: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, img.Close(ctx)) }()
	buf := make([]byte, diffSampleSize)
	for _, want := range samples {
		if got, err := img.sample(ctx, want.Offset, buf); err != nil {
			return err
		} else if got != want {
			return ashlar.E("import diff", ashlar.Invalid, base.String(), fmt.Errorf(
				"this snapshot has other data than %s@%s, on which the diff is based (near byte %d); import a full export of that snapshot first",
				d.Image, d.From.Name, want.Offset))
		}
	}
	return nil
}

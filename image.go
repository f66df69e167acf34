package ashlar

import "strings"

// Limits of images.
const (
	// ImageSizeMax is the maximum size of an image, in bytes (64 TiB).
	ImageSizeMax = 64 << 40
	// ChunkSizeImage is the chunk size of images, in bytes.
	ChunkSizeImage = 4 << 20
)

// ImagePolicy is the layout policy of all images.
var ImagePolicy = Policy{ChunkSize: ChunkSizeImage, StripeWidth: StripeWidthMax, StripeUnit: ChunkSizeImage}

// imageVolumes begins the names of the volumes that hold images.
const imageVolumes = ".images."

// ImageVolume returns the name of the hidden volume that stores the images of a pool as files.
func ImageVolume(pool string) string { return imageVolumes + pool }

// ImagePool is the inverse of [ImageVolume]. For an ordinary volume, ok is false.
func ImagePool(volume string) (pool string, ok bool) { return strings.CutPrefix(volume, imageVolumes) }

// ImageDocument returns the name of the document that describes an image. If image is empty, it
// returns the common prefix of the documents of all images in the pool.
func ImageDocument(pool, image string) string { return "image/" + pool + "/" + image }

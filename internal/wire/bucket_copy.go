package wire

import (
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// BucketStateDir is the name of the directory with the state of a bucket in a stream, or its prefix if a file
// has that name. The directory has the extended attribute SavedBucketXattr, whose value is the name of the bucket.
const BucketStateDir = ".ashlar-bucket"

// BucketStateName returns the n-th name that a state directory can have. A stream uses the first free one.
func BucketStateName(n int) string {
	if n == 0 {
		return BucketStateDir
	}
	return fmt.Sprintf("%s.%d", BucketStateDir, n)
}

// BucketCopyDocuments returns the prefix of the records of a volume's bucket copies that wait for their restore.
func BucketCopyDocuments(volume ashlar.VolumeID) string {
	return fmt.Sprintf("bucket-copy/%d/", volume)
}

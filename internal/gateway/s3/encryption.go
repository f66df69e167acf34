package s3

import (
	"net/http"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// While the cluster requires encryption at rest, all buckets behave like those of Amazon S3: SSE-S3 is
// their default, and it cannot be turned off. SSE-KMS and SSE-C are never supported, because objects
// are also files.

const (
	encryptionHeader = "X-Amz-Server-Side-Encryption"
	aes256           = "AES256"
)

var (
	errEncryptionOff = s3err.NotImplemented.New("Server-side encryption is not available, because the cluster does not require encryption at rest.")
	errKMS           = s3err.NotImplemented.New("Server-side encryption with KMS keys is not supported. Use AES256.")

	// reportsEncryption has the operations whose reply names the encryption of the object.
	reportsEncryption = setOf("GetObject", "HeadObject", "PutObject", "PostObject", "CopyObject",
		"CreateMultipartUpload", "UploadPart", "UploadPartCopy", "CompleteMultipartUpload")
)

// checkEncryption judges the algorithm that a request asks for.
func (r *request) checkEncryption(algorithm string) error {
	if !r.snapshot.encrypted && r.op.traits&fresh == 0 {
		if err := r.refresh(); err != nil {
			return err
		}
		r.reportEncryption()
	}
	switch {
	case !r.snapshot.encrypted:
		return errEncryptionOff
	case algorithm == aes256:
		return nil
	case algorithm == "aws:kms", algorithm == "aws:kms:dsse":
		return errKMS
	}
	return invalidArgument("x-amz-server-side-encryption", algorithm, "The encryption method specified is not supported")
}

// reportEncryption sets the header early, because a slow operation sends its headers before it ends.
func (r *request) reportEncryption() {
	if r.snapshot.encrypted && reportsEncryption[r.op.name] {
		r.set("x-amz-server-side-encryption", aes256)
	}
}

// getEncryption serves GetBucketEncryption.
func (r *request) getEncryption() error {
	if !r.snapshot.encrypted {
		return errNoEncryption.With("BucketName", r.bucketName)
	}
	x := newXML("ServerSideEncryptionConfiguration")
	x.open("Rule")
	x.open("ApplyServerSideEncryptionByDefault")
	x.text("SSEAlgorithm", aes256)
	x.close("ApplyServerSideEncryptionByDefault")
	x.flag("BucketKeyEnabled", false)
	x.close("Rule")
	return r.sendXML(x)
}

// putEncryption serves PutBucketEncryption. It accepts only the default.
func (r *request) putEncryption() error {
	if !r.snapshot.encrypted {
		return errEncryptionOff
	}
	var doc struct {
		Rules []struct {
			Default struct{ SSEAlgorithm, KMSMasterKeyID string } `xml:"ApplyServerSideEncryptionByDefault"`
		} `xml:"Rule"`
	}
	if err := r.readXML("ServerSideEncryptionConfiguration", &doc); err != nil {
		return err
	}
	if len(doc.Rules) != 1 || doc.Rules[0].Default.SSEAlgorithm == "" {
		return errMalformedXML
	}
	if doc.Rules[0].Default.KMSMasterKeyID != "" {
		return errKMS
	}
	return r.checkEncryption(doc.Rules[0].Default.SSEAlgorithm)
}

// deleteEncryption serves DeleteBucketEncryption, which returns a bucket to the default.
func (r *request) deleteEncryption() error {
	if !r.snapshot.encrypted {
		return errEncryptionOff
	}
	return r.sendStatus(http.StatusNoContent)
}

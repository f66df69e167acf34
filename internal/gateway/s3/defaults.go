package s3

import (
	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
)

// Clients ask about features that the server does not have. The answers are those of an Amazon S3
// bucket that has the features turned off. A request to turn one on gets
// NotImplemented.

var (
	errNoEncryption  = s3err.ServerSideEncryptionConfigurationNotFoundError.New("The server side encryption configuration was not found")
	errNoReplication = s3err.ReplicationConfigurationNotFoundError.New("The replication configuration was not found")
	errNoWebsite     = s3err.NoSuchWebsiteConfiguration.New("The specified bucket does not have a website configuration")
)

func noConfiguration(e *s3err.Error) func(*request) error {
	return func(r *request) error { return e.With("BucketName", r.bucketName) }
}

func emptyConfiguration(root string) func(*request) error {
	return func(r *request) error { return r.sendXML(newXML(root)) }
}

// getRequestPayment serves GetBucketRequestPayment.
func (r *request) getRequestPayment() error {
	x := newXML("RequestPaymentConfiguration")
	x.text("Payer", "BucketOwner")
	return r.sendXML(x)
}

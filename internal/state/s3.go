package state

import (
	"context"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar"
)

// S3Sessions starts the names of the sessions in which gateways serve S3. The name of the gateway
// follows.
const S3Sessions = "s3 "

// s3Gateways starts the names of the documents s3gateway/GATEWAY, which hold an S3Gateway.
const s3Gateways = "s3gateway/"

// S3Gateway is a gateway's report on S3. It is the zero value while the gateway has no reason to
// serve S3. The report of a gateway that has stopped is out of date.
type S3Gateway struct {
	// Endpoints lists the URLs at which the gateway listens, without floating addresses.
	Endpoints []string `json:"endpoints,omitempty"`
	// OwnCertificate means that the administrator has supplied the certificate for HTTPS, so the cluster's CA has not signed it.
	OwnCertificate bool `json:"own_certificate,omitempty"`
	// Problem is the reason why some or all S3 clients cannot use the gateway, or empty.
	Problem string `json:"problem,omitempty"`
	// Lifecycle is the error of the gateway's last run of the lifecycle rules, or empty.
	Lifecycle string `json:"lifecycle,omitempty"`
}

// PutS3Gateway writes the report of a gateway. It creates no document for an empty report.
func PutS3Gateway(ctx context.Context, docs ashlar.DocumentStore, gateway string, report S3Gateway) error {
	return Change(ctx, docs, s3Gateways+gateway, func(d *S3Gateway) { *d = report })
}

// S3Gateways returns the reports by gateway.
func S3Gateways(ctx context.Context, docs ashlar.DocumentReader) (map[string]S3Gateway, error) {
	list, _, err := docs.Documents(ctx, s3Gateways)
	if err != nil {
		return nil, err
	}
	reports := make(map[string]S3Gateway, len(list))
	for _, d := range list {
		var report S3Gateway
		if err := Decode(d, &report); err != nil {
			return nil, err
		}
		reports[strings.TrimPrefix(d.Name, s3Gateways)] = report
	}
	return reports, nil
}

// S3CacheAge is the longest time for which a gateway uses the records of buckets and S3 keys without reading them again.
const S3CacheAge = time.Second

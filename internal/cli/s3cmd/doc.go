// Package s3cmd implements `ashlar bucket`: S3 buckets with their access, versioning and retention.
package s3cmd

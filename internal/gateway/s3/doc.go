// Package s3 serves the Amazon S3 API on top of package bucket.
//
// A request passes through these steps:
//
//	conn.go       the connection, which ends with the session that accepted it
//	request.go    the bucket and key, time limits and the reply
//	route.go      the operation, and the refusal of unsupported parameters
//	access.go     the signature, the rights of the key and the bucket policy
//	public.go     the rights of everyone, from the policy or from an ACL (acl.go)
//	other files   one handler for each operation
//
// The server caches only the configuration records of buckets and keys (catalog.go). The masters
// evaluate conditions, versions, locks and file permissions, so any number of gateways can serve
// one bucket.
//
// Error codes and their messages are those of Amazon S3, because clients compare them.
package s3

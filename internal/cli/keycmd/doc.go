// Package keycmd implements `ashlar key` for client and S3 keys, and `ashlar trust` for the certificate authority
// and encryption in transit.
package keycmd

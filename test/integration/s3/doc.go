// Package s3 tests the S3 gateway with real processes and real clients.
//
// The clients run in a network namespace without a default route, so they reach only the test's
// cluster. `scripts/deps.sh s3` installs them. A test skips a client that is not installed.
//
// Each client has a script in testdata that defines the shell functions configure, store and verify.
// The function configure sets only the endpoint, the key and the CA certificate. All other settings,
// including retries and checksums, are the client's defaults.
package s3

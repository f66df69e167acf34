// Package nfscmd implements `ashlar export`: NFS exports with their client rules, Kerberos and TLS.
package nfscmd

// Package protocols tests one real cluster through FUSE, NFS, SMB, S3, iSCSI and NBD at the same
// time, while the leader is killed. CI runs it for every change.
package protocols

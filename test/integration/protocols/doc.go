// Package protocols tests one real cluster through FUSE, NFS, SMB, S3, iSCSI and NBD at the same
// time, while the leader is killed. CI runs that test for every change. Another test destroys such a
// site, and restores it from a backup.
package protocols

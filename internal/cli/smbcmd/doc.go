// Package smbcmd implements `ashlar share` for SMB shares, `ashlar smb` for the service and its users, and
// `ashlar ctdb`, which imitates ctdb(1).
package smbcmd

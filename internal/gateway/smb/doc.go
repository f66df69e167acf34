// Package smb serves SMB shares with the Samba of a gateway's machine.
//
//	admin.SMB  the configuration records
//	Service    follows them, reports the gateway's status, and restarts an instance that has ended
//	instance   one run of ctdbd, smbd, winbindd and a mount of each shared volume
//	child      one of those processes
//
// CTDB only shares Samba's databases of open files between the SMB gateways. Its cluster lock is a named lock. Package
// address manages the floating addresses, and Service.State tells it when they must leave.
//
// An instance of Samba and CTDB ends as a whole. It ends when a child exits or stops responding. It also ends when the
// gateway's session expires, because other gateways may then have forgotten the files that are open here.
//
// The state that survives a crash is in configuration records, except for Samba's persistent databases. Each SMB
// gateway has a copy of those in its data directory, including the server's password in a domain.
package smb

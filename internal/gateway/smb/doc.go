// Package smb has a gateway serve shares by the machine's Samba.
//
//	client.SMB  what is wanted: documents
//	Service     follows them, says how it fares, and starts a head again that has ended
//	head        one life of ctdbd, smbd, winbindd and a mount of each shared volume
//	child       one of those processes
//
// CTDB only carries Samba's databases from head to head: who has what open. Its cluster lock is
// a named lock, and floating addresses are package address's, which Service.State tells when to leave.
//
// A head ends as a whole: when a child ends or stays silent, and when the gateway has lost its session, for
// then other heads may have forgotten what is open here.
//
// What survives a crash is in documents, but for Samba's persistent databases, of which each head has a
// copy in its data directory: the password of the server in a domain is there.
package smb

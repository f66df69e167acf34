// Package smb tests gateways that run the machine's Samba and CTDB, on hosts that are network namespaces, with
// Samba's own clients. What takes long is left out by -short.
package smb

// Package iscsicmd implements `ashlar target` for iSCSI targets, LUNs and accounts, and the imitations of
// tgtadm(8) and tgt-admin(8).
package iscsicmd

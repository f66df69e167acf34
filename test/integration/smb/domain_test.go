//go:build integration

package smb

import "testing"

// The client is the controller too, of a domain that ends with the test.
func TestUsersOfADomainLogInAtEveryHead(t *testing.T) {
	s := start(long(t))
	s.sh(`rm /etc/samba/smb.conf; mkdir -p /run/samba
		samba-tool domain provision --realm AD.TEST --domain OFFICE --host-name dc --adminpass "$PASSWD" \
			--option 'interfaces=lo eth0' --option 'bind interfaces only=yes' --option 'tls enabled=no'
		sed -i '/dns forwarder/d' /etc/samba/smb.conf
		samba-tool user create dora "$PASSWD"; samba-tool group add 'Head Office'; samba-tool group addmembers 'Head Office' dora
		samba --daemon`)
	s.says("", "ss -ltn | grep -q :389; samba-tool dns add 127.0.0.1 ad.test myserver A $A -U Administrator --password \"$PASSWD\"")
	s.has(s.sh("! ashlar smb join ad.test"), "on a gateway")
	s.has(s.on(s.Nodes[0], "! echo x | ashlar smb join other.ad.test"), "cannot find a domain controller")
	s.has(s.on(s.Nodes[0], "! echo wrong | ashlar smb join ad.test"), "logon is invalid")
	s.on(s.Nodes[0], `echo "$PASSWD" | ashlar smb join ad.test`)
	s.whole()
	s.has(s.sh(`ashlar smb status; ashlar share add office main:/locks --users '@OFFICE\Head Office'; echo text >f
		for a in $N1 $N2 $N3; do smbclient //$a/office -U 'OFFICE\dora' -c "put f $a"; done; smbcacls //$N2/office $N1 -U 'OFFICE\dora'
		! smbclient //$N1/office -U 'OFFICE\Administrator' -c ls`), "in AD.TEST", `OWNER:OFFICE\dora`, "ACCESS_DENIED")
	s.has(s.withMount("stat -c %u locks/* | uniq -c"), " 3 100")
	s.sh(`export KRB5_CONFIG=/var/lib/samba/private/krb5.conf KRB5CCNAME=/run/tickets
		for a in $N1 $N2 $N3; do smbclient //myserver.ad.test/office -I $a -U dora@AD.TEST --use-kerberos=required -c ls; done
		echo 'search ad.test' >>/etc/resolv.conf; smbclient //MYSERVER/office -U 'OFFICE\dora' -c ls`)
	s.has(s.sh(`ashlar share add homes main:/durable; smbclient //$N1/dora -U 'OFFICE\dora' -c 'put f'; smbclient //$N2/homes -U 'OFFICE\dora' -c 'get f -'
		! smbclient //$N3/dora -U 'OFFICE\Administrator' -c ls`), "text", "BAD_NETWORK_NAME")
	for _, n := range s.Nodes {
		s.on(n, `printf 'passwd: files winbind systemd\ngroup: files winbind systemd\nhosts: files dns\n' >/etc/nsswitch.conf`)
	}
	s.has(s.on(s.Nodes[0], `! ashlar share add team main:/team --team --users 'OFFICE\dorra'`), "no SMB user")
	s.on(s.Nodes[0], `ashlar share add team main:/team --team --users '@OFFICE\Head Office OFFICE\Administrator'`)
	s.sh(`smbclient //$N1/team -U 'OFFICE\dora' -c 'put f'; smbclient //$N2/team -U 'OFFICE\Administrator' -c 'put f'; ashlar share remove team`)
	s.sh(`ashlar smb privilege grant '@OFFICE\Head Office'`)
	s.sh(python + `who.set_domain("OFFICE"); who.set_username("dora"); connect("N3", "dora").create("f", DesiredAccess=0x1020000)'`)
	s.sh(`ashlar smb privilege revoke '@OFFICE\Head Office'`)
	s.on(s.Nodes[1], `echo "$PASSWD" | ashlar smb leave`)
	s.whole()
	s.has(s.sh(`samba-tool computer list | grep -c MYSERVER && exit 1; ! smbclient //$N1/locks -U 'OFFICE\dora' -c ls`), "LOGON_FAILURE")
}

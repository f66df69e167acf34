//go:build integration

package protocols

import (
	"bytes"
	"testing"

	"github.com/ashlarfs/ashlar/test/harness"
)

// identities prints what clients rely on besides their data: the disk's WWID, the SIDs in an access control
// list, and the versions and locks of objects.
const identities = `
	ashlar target info 1 | grep -Eo '\b3[0-9a-f]{16,}'
	smbcacls $SMB_LOGIN --numeric //$ADDRESS/smb 0
	s3 "http://$ADDRESS:9000/vault?versions=" | grep -Eo '<(Key|VersionId|ETag|IsLatest)>[^<]*'
	s3 "http://$ADDRESS:9000/vault/ledger?retention="
	for v in $(s3 "http://$ADDRESS:9000/vault?versions=" | grep -Po '(?<=<VersionId>)[^<]*'); do
		s3 "http://$ADDRESS:9000/vault/ledger?versionId=$v"
		if s3 -X DELETE "http://$ADDRESS:9000/vault/ledger?versionId=$v"; then exit 1; fi
	done`

func TestASiteThatUsesEveryProtocolIsRestoredFromItsBackup(t *testing.T) {
	safe := "SAFE=" + harness.TempDir(t) // all that outlasts the first site
	logins := credentials{smb: "-U daemon%secret123456", iscsi: "host%twelveletters@"}
	const mountFlags, nbdFlags = "--cluster $SAFE/app.toml", "--cluster $SAFE/vm.toml"
	var before []byte
	const pieces = 2

	// The end of the subtest destroys the machines and their disks.
	built := t.Run("original", func(t *testing.T) {
		s := startSite(t)
		s.env = append(s.env, safe)
		s.sh(`ashlar bucket create vault main:/vault --object-lock --retention compliance:30d`)
		key := s.configure("--bucket vault")
		logins.accessKey, logins.secretKey = key.accessKey, key.secretKey
		s.sh(`echo secret123456 | ashlar smb user add daemon
			ashlar share set smb --guest=false --users daemon
			ashlar config apply --force - <<-END
				chap_account = [{ name = "host", secret = "twelveletters" }]
				quota = [{ volume = "main", path = "/nfs", bytes = "1GiB" }]
				schedule = [{ name = "daily", image = "default/nbd", every = "1d", keep = "2d" }]
				[[target]]
				name = "$TARGET"
				accounts = ["host"]
				acl.addresses = ["ALL"]
				luns = [{ lun = 1, source = "default/iscsi" }]
			END
			ashlar key create app --volume main --output $SAFE/app.toml
			ashlar key create vm --images default --output $SAFE/vm.toml
			ashlar key create ops --admin --output $SAFE/ops.toml
			sha256sum $SAFE/*.toml >$SAFE/sums`)
		s.mountFlags, s.nbdFlags = mountFlags, nbdFlags
		for _, c := range s.connect(logins) {
			for range pieces {
				s.check(c.writeNext(t.Context(), false))
			}
		}
		s.sh(logins.script() + `for text in one two; do
				echo $text >ledger
				s3 -T ledger -H "Content-MD5: $(printf $(md5sum ledger | cut -c-32 | sed 's/../\\x&/g') | base64)" http://$ADDRESS:9000/vault/ledger
			done`)
		before = s.sh(logins.script() + identities)
		s.sh(`ashlar backup keygen $SAFE/key
			ashlar backup add site @site $SAFE/store --node n1 --key-file $SAFE/key
			ashlar backup run site
			ashlar config export --secrets --output $SAFE/site.toml`)
	})
	if !built {
		return
	}

	s := startSite(t)
	s.env = append(s.env, safe)
	t.Logf("%s", s.sh(`ashlar backup restore-site $SAFE/store site --key-file $SAFE/key`))
	s.mountFlags, s.nbdFlags = mountFlags, nbdFlags
	clients := s.connect(logins)
	if after := s.sh(logins.script() + identities); !bytes.Equal(after, before) {
		t.Errorf("the clients saw\n%s\nand now see\n%s", before, after)
	}
	for _, c := range clients {
		c.acknowledged = pieces
		c.verify(t.Context(), t, "after the restore")
		c.acknowledged-- // a client may also overwrite its old data
		s.check(c.writeNext(t.Context(), false))
		s.check(c.writeNext(t.Context(), false))
		c.verify(t.Context(), t, "after further writes")
	}
	s.sh("export ASHLAR_CLUSTER=$SAFE/ops.toml; ashlar config diff $SAFE/site.toml; ashlar backup run site; sha256sum -c $SAFE/sums")
}

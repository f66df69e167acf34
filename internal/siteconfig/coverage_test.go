package siteconfig

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

// exportedRecords maps the configuration records, by their name up to the first variable, to their kind.
var exportedRecords = map[string]section{
	"account/": accountKind, "address/": addressKind, "alert/": alertsKind, "alert/settings": alertsKind,
	"alert/receiver/": receiverKind, "alert-ca/": receiverKind, "backup/": jobKind, "backup-policy/": jobKind, "bucket/": bucketKind,
	"console/": consoleKind, "console/read-only": consoleKind, "console/user/": consoleUserKind,
	"encryption": encryptionKind,
	"export/":    exportKind, "export-keytab": keytabKind, "export-principal/": principalKind,
	"image/": imageKind, "owner/": imageOwnerKind, "iscsi": discoveryKind, "portal/": portalKind, "target/": targetKind,
	"predecessor/": trustKind, "revoked-key/": revokedKeyKind, "s3key/": s3KeyKind, "s3retention": s3Kind, "s3proxies": s3Kind, "schedule/": scheduleKind, "zone/": zoneKind,
	"smb/privilege/": smbPrivilegeKind, "smb/server": smbKind, "smb/sid": smbKind, "smb/share/": shareKind, "smb/user/": smbUserKind,
}

// omittedRecords lists the other records by the reason for leaving them out.
var omittedRecords = map[string][]string{
	"describes the nodes of one cluster": {
		"address-node/", "drives/", "gateway/", "gateway-ports", "load/", "s3gateway/", "smb/nodes", "smbhead/", "unresolved/",
	},
	"belongs to connected clients":       {"clients/", "clients-more/", "console/login/", "export-published/", "image-target/", "lun/"},
	"is the progress of background work": {"alerted/", "alerted/summary", "alerted/state/", "backup-history/", "backup-state/", "s3lifecycle", "bucket-copy/", "bucket-restore/", "backup-member-history/", "backup-member-state/", "backup-restore/", "backup-restore/site", "backup-restore/member/", "backup-restore/lost/", "backup-restore/bucket/"},
	"expires":                            {"alert/silence/"},
	"names a file by its inode":          {"lun-file/"},
}

// knownRecords returns the records that the documentation or the event log knows.
func knownRecords(t *testing.T) (names []string) {
	read := func(file string) string {
		b, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	_, tables, _ := strings.Cut(read("docs/internals/protocol/documents.md"), "## Records in use")
	for _, row := range regexp.MustCompile(`(?m)^\|[^|]*`).FindAllString(tables, -1) {
		for _, name := range regexp.MustCompile("`([a-z][^A-Z`]*)[^`]*`").FindAllStringSubmatch(row, -1) {
			names = append(names, name[1])
		}
	}
	audit := read("internal/master/audit/documents.go")
	for _, name := range regexp.MustCompile(`(?:\{prefix:|Prefix +=) "([^"]+)"`).FindAllStringSubmatch(audit, -1) {
		names = append(names, name[1])
	}
	if len(names) < 2*len(exportedRecords) {
		t.Fatalf("found only the records %q", names)
	}
	return names
}

func TestEveryRecordIsExportedOrDeliberatelyLeftOut(t *testing.T) {
	var omitted []string
	for _, names := range omittedRecords {
		omitted = append(omitted, names...)
	}
	for _, name := range knownRecords(t) {
		if slices.Contains(kinds, exportedRecords[name]) == slices.Contains(omitted, name) {
			t.Errorf("the record %q belongs into one of exportedRecords and omittedRecords", name)
		}
	}
}

// The masters keep these settings outside the configuration records.
func TestEveryOptionOfAWorkflowIsASetting(t *testing.T) {
	for _, c := range []struct {
		options, item any
		renamed       string
	}{
		{admin.PoolOptions{}, pool{}, "Force Provisional"},
		{admin.TierOptions{}, schema.Tier{}, "Force"},
		{admin.VolumeOptions{}, schema.Volume{}, "Policy"},
		{admin.VolumeChange{}, schema.Volume{}, "Policy Rename"},
		{admin.ScrubSettings{}, schema.Scrub{}, "Off"},
		{admin.MetadataBackupSettings{}, schema.MetadataBackup{}, "Force"},
		{admin.KeyOptions{}, schema.ClientKey{}, ""},
		{client.CreateImage{}, schema.Image{}, ""},
		{client.Limits{}, schema.Quota{}, ""},
		{client.Limits{}, schema.OwnerQuota{}, ""},
	} {
		for f := range reflect.TypeOf(c.options).Fields() {
			if _, ok := reflect.TypeOf(c.item).FieldByName(f.Name); !ok && !slices.Contains(strings.Fields(c.renamed), f.Name) {
				t.Errorf("%T lacks the field %s of %T", c.item, f.Name, c.options)
			}
		}
	}
}

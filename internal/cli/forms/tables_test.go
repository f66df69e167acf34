package forms

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/monitor/alert"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/siteconfig/field"
	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

// find returns a command of a new tree.
func find(t *testing.T, name string) *cobra.Command {
	c, _, err := NewRoot(command.NewInvocation(command.Stdio{})).Find(strings.Fields(name))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// samples has valid texts for all settings. A setting with its own syntax may need another one.
var samples = []string{"true", "false", "3", "7MiB", "7m", "192.0.2.7", "192.0.2.7:3260", "governance:7d", "veto files=/7/", "0700"}

// submit sends one field of a form to its command, and returns the changes that the command reads.
func submit(name string, was map[string]string, flag, text string) (field.Changes, error) {
	call := console.Call{Name: name, Was: was, Flags: map[string][]string{}}
	for f, value := range was {
		if value != "" {
			call.Flags[f] = strings.Split(value, "\n")
		}
	}
	call.Flags[flag] = strings.Split(text, "\n")
	_, c, err := NewCommands(nil, NewRoot).prepare(call, &console.Output{})
	if err != nil {
		return nil, err
	}
	given := field.Changes{}
	return given, command.ReadSettings(c, given)
}

// checkTable checks that the commands for an object, which may lack create, have every flag of its table.
// It changes each setting through the forms, and submits the new value that the form would show.
func checkTable[T any](t *testing.T, checked map[*field.Field]bool, table field.Table[T], create, set string) {
	for _, row := range table.Fields {
		checked[row] = true
	}
	initial := table.New(nil)
	for name, rows := range map[string]field.Fields{create: table.OfCreate(), set: table.OfSet()} {
		if name == "" {
			continue
		}
		var was map[string]string
		if name == set {
			was = table.Texts(initial)
		}
		c, form := find(t, name), offered()[name]
		for _, row := range rows {
			if f := c.Flag(row.Flag); f == nil || command.RowOf(f) != row || !strings.HasPrefix(strings.TrimPrefix(f.Usage, "with --s3: "), row.Help) {
				t.Errorf("%s lacks the flag --%s", name, row.Flag)
				continue
			}
			if !slices.ContainsFunc(form.Flags, func(f console.Field) bool { return f.Name == row.Flag }) || name == set && !form.Edits {
				t.Errorf("the form of %s lacks the field %s", name, row.Flag)
			}
			var changed *T
			together := slices.Contains(editors[name].together, row.Flag) // the form also sends the others
			for _, text := range slices.Concat(row.Choices, samples) {
				if given, err := submit(name, was, row.Flag, text); err == nil && (len(given) == 1 || together) && !reflect.DeepEqual(table.New(given), initial) {
					changed = table.New(given)
					break
				}
			}
			if changed == nil {
				t.Errorf("no sample changes the setting %s of %s", row.Flag, name)
			} else if name == set {
				shown := table.Texts(changed)[row.Flag]
				if given, err := submit(name, was, row.Flag, shown); err != nil || !reflect.DeepEqual(table.New(given), changed) {
					t.Errorf("%s shows %s as %q, which it reads as %+v: %v", name, row.Flag, shown, table.New(given), err)
				}
			}
		}
	}
}

// TestEverySettingOfEveryTableSurvivesTheFile in package siteconfig covers the configuration file.
func TestEverySettingOfEveryTableIsAFlagAndAFieldOfAForm(t *testing.T) {
	checked := map[*field.Field]bool{}
	checkTable(t, checked, schema.Addresses, "address add", "address set")
	checkTable(t, checked, schema.Alerts, "", "alert set")
	checkTable(t, checked, schema.Buckets, "bucket create", "bucket set")
	checkTable(t, checked, schema.ClientKeys, "key create", "")
	checkTable(t, checked, schema.ConsoleUsers, "console user add", "console user set")
	checkTable(t, checked, schema.Disks, "disk add", "disk set")
	checkTable(t, checked, schema.ExportRules, "export add", "export set")
	checkTable(t, checked, schema.Exports, "export add", "export set")
	checkTable(t, checked, schema.Images, "image create", "")
	checkTable(t, checked, schema.IOLimits, "", "image limit")
	checkTable(t, checked, schema.Jobs, "backup add", "backup set")
	checkTable(t, checked, schema.LUNs, "target lun add", "target lun set")
	checkTable(t, checked, schema.MetadataBackups, "", "metadata set")
	checkTable(t, checked, schema.Pools, "pool create", "pool set")
	checkTable(t, checked, schema.Quotas, "", "quota set")
	for _, kind := range []string{alert.Mail, alert.Webhook, alert.Program, alert.Heartbeat} {
		checkTable(t, checked, schema.ReceiversOf(kind), "alert add "+kind, "alert edit")
	}
	checkTable(t, checked, schema.S3Keys, "key create", "key set")
	checkTable(t, checked, schema.Schedules, "snapshot schedule add", "")
	checkTable(t, checked, schema.Scrubs, "", "scrub set")
	checkTable(t, checked, schema.ShareParameters, "share add", "share set")
	checkTable(t, checked, schema.Shares, "share add", "share set")
	checkTable(t, checked, schema.SMBServers, "smb enable", "")
	checkTable(t, checked, schema.SMBUsers, "smb user add", "")
	checkTable(t, checked, schema.Targets, "target create", "target set")
	checkTable(t, checked, schema.Tiers, "", "tier set")
	checkTable(t, checked, schema.Trashes, "", "trash set")
	checkTable(t, checked, schema.Volumes, "volume create", "volume set")
	checkTable(t, checked, schema.Zones, "dns add", "dns set")
	for _, row := range schema.All {
		if row.Flag != "" && !checked[row] {
			t.Errorf("add the table with the setting %s of %v to this test", row.Flag, row.Record())
		}
	}
}

package cli

import (
	"cmp"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/consolecmd"
	"github.com/ashlarfs/ashlar/internal/cli/exit"
	"github.com/ashlarfs/ashlar/internal/cli/iscsicmd"
	"github.com/ashlarfs/ashlar/internal/cli/keycmd"
	"github.com/ashlarfs/ashlar/internal/cli/mountcmd"
	"github.com/ashlarfs/ashlar/internal/cli/servercmd"
	"github.com/ashlarfs/ashlar/internal/cli/smbcmd"
	"github.com/ashlarfs/ashlar/internal/config"
)

var update = flag.Bool("update", false, "write the generated pages in docs/reference")

const (
	referenceDir = "../../docs/reference/"
	regenerate   = "go test ./internal/cli -run TestReference -update"
)

// TestReference checks that the generated pages are up to date, or writes them with -update.
func TestReference(t *testing.T) {
	pages := commandPages(NewRoot(command.NewInvocation(command.Stdio{})))
	pages["configuration.md"] = configurationPage()
	pages["mount-options.md"] = mountOptionsPage()
	pages["environment.md"] = environmentPage()
	for name, want := range pages {
		want = "<!-- Generated from the code. Do not edit. Run: " + regenerate + " -->\n" + want
		if *update {
			if err := os.WriteFile(referenceDir+name, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		} else if have, err := os.ReadFile(referenceDir + name); err != nil || string(have) != want {
			t.Errorf("docs/reference/%s is missing or out of date. Run: %s", name, regenerate)
		}
	}
	files, err := os.ReadDir(referenceDir + "commands")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		if _, ok := pages["commands/"+f.Name()]; !ok {
			t.Errorf("docs/reference/commands/%s describes no command: remove it", f.Name())
		}
	}
}

// commandPages returns the index and one page per top-level command, by file name.
func commandPages(root *cobra.Command) map[string]string {
	pages := map[string]string{}
	var index strings.Builder
	index.WriteString("# Commands\n\nThese pages describe every `ashlar` command. They match `--help` and the man pages.\n\n")
	long, statuses := splitLong(root)
	index.WriteString(helpToMarkdown(long) + "| Command | Purpose |\n|---|---|\n")
	for _, c := range root.Commands() {
		name := "commands/" + c.Name() + ".md"
		fmt.Fprintf(&index, "| [`%s`](%s) | %s |\n", c.CommandPath(), name, asSentence(c.Short))
		pages[name] = commandSection(c, "#", flagOwners{}) + "See also: [all commands](../commands.md), [global flags](../commands.md#global-flags).\n"
	}
	index.WriteString("| `ashlar completion SHELL` | Print a completion script for bash, zsh, fish or PowerShell. |\n")
	index.WriteString("\n## Global flags\n\n`tgtadm` and `tgt-admin` accept only `--cluster`, before their other options.\n\n" + flagTable(root, root.PersistentFlags(), flagOwners{}))
	index.WriteString("## Exit statuses\n\n`ashlar COMMAND --help` lists a command's statuses. " +
		"`tgtadm`, `tgt-admin`, `ctdb nodestatus`, `lock run` and `mount -t ashlar` differ from this table.\n\n| Status | Meaning |\n|---|---|\n")
	for _, m := range statuses {
		fmt.Fprintf(&index, "| %s | %s |\n", m[1], asSentence(m[2]))
	}
	pages["commands.md"] = index.String()
	return pages
}

var exitStatusRE = regexp.MustCompile(`(?m)^  (\d+)  (.*)$`)

// splitLong separates the description of a command from its list of exit statuses.
func splitLong(c *cobra.Command) (long string, statuses [][]string) {
	long, rest, ok := strings.Cut(c.Long, "\n\n"+exit.Help())
	if !ok {
		return c.Long, nil
	}
	return long, exitStatusRE.FindAllStringSubmatch(rest, -1)
}

// commandSection describes a command and all its subcommands. A help page must stand alone, but
// a section omits the text that its page or the index already has.
func commandSection(c *cobra.Command, heading string, owners flagOwners) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s\n\n", heading, c.CommandPath())
	if c.Use != c.Name() {
		fmt.Fprintf(&b, "```text\n%s %s\n```\n\n", c.Parent().CommandPath(), c.Use)
	}
	long, statuses := splitLong(c)
	long = strings.Replace(long, strings.TrimSpace(smbcmd.CTDBHelp), "", 1)
	for list, link := range map[string]string{
		servercmd.SettingsHelp():    "[Configuration files](../configuration.md) describes every setting.\n\n",
		mountcmd.MountOptionsHelp(): "[Mount options](../mount-options.md) describes the options for `-o`.\n\n",
	} {
		if before, ok := strings.CutSuffix(long+"\n\n", list); ok {
			b.WriteString(helpToMarkdown(before) + link)
			long = ""
		}
	}
	b.WriteString(helpToMarkdown(long))
	if c.HasSubCommands() {
		var links []string
		for _, sub := range c.Commands() {
			links = append(links, sectionLink(sub))
		}
		fmt.Fprintf(&b, "Subcommands: %s.\n\n", strings.Join(links, ", "))
	}
	b.WriteString(flagTable(c, c.LocalFlags(), owners))
	if text := newExamples(c); text != "" {
		fmt.Fprintf(&b, "Examples:\n\n```sh\n%s\n```\n\n", text)
	}
	var codes []string
	for _, m := range statuses {
		codes = append(codes, m[1])
	}
	if len(codes) > 0 && slices.Max(codes) > "4" && !c.HasSubCommands() {
		fmt.Fprintf(&b, "[Exit statuses](../commands.md#exit-statuses): %s.\n\n", strings.Join(codes, ", "))
	}
	for _, sub := range c.Commands() {
		b.WriteString(commandSection(sub, "##", owners))
	}
	return b.String()
}

func sectionLink(c *cobra.Command) string {
	return fmt.Sprintf("[`%s`](#%s)", c.Name(), strings.ReplaceAll(c.CommandPath(), " ", "-"))
}

// newExamples returns the examples of c, without those that only add the global flag -json.
// It returns nothing if they all repeat the command's name or the examples of its subcommands.
func newExamples(c *cobra.Command) string {
	known := []string{c.CommandPath()}
	for _, sub := range c.Commands() {
		known = append(known, strings.Split(dedent(sub.Example), "\n")...)
	}
	var lines []string
	for line := range strings.SplitSeq(dedent(c.Example), "\n") {
		if plain, ok := strings.CutSuffix(line, " -json"); !ok || !slices.Contains(lines, plain) {
			lines = append(lines, line)
		}
	}
	if !slices.ContainsFunc(lines, func(line string) bool { return !slices.Contains(known, line) }) {
		return ""
	}
	return strings.Join(lines, "\n")
}

// flagOwners maps a row of a flag table to the first command on the page that has it.
type flagOwners map[string]*cobra.Command

// minSharedFlags is the number of flags from which a link to an earlier table replaces their rows.
const minSharedFlags = 3

func flagTable(c *cobra.Command, flags *pflag.FlagSet, owners flagOwners) string {
	var rows []string
	names := map[*cobra.Command][]string{}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		if usage = asSentence(usage); !slices.Contains([]string{"", "0", "0s", "-1", "false", "[]"}, f.DefValue) {
			usage += " Default: `" + f.DefValue + "`."
		}
		row := fmt.Sprintf("| `%s` | %s |\n", name, strings.ReplaceAll(usage, "|", `\|`))
		owner := cmp.Or(owners[row], c)
		owners[row] = owner
		names[owner] = append(names[owner], "`--"+f.Name+"`")
		rows = append(rows, row)
	})
	if len(rows) == 0 {
		return ""
	}
	var own, shared []string
	for _, row := range rows {
		if owner := owners[row]; owner == c || len(names[owner]) < minSharedFlags {
			own = append(own, row)
		} else {
			shared = append(shared, fmt.Sprintf("| %s | As for %s. |\n", strings.Join(names[owner], ", "), sectionLink(owner)))
		}
	}
	slices.Sort(shared)
	return "| Flag | Meaning |\n|---|---|\n" + strings.Join(slices.Concat(own, slices.Compact(shared)), "") + "\n"
}

var (
	// codeRE matches text that is code in Markdown: a code span, a quoted command, or a flag.
	codeRE = regexp.MustCompile("`[^`]*`" + `|"(?:ashlar|umount|mount) [^"]*"|\B--[a-z][a-z0-9-]*`)
	// literalRE matches the beginning of a phrase whose first word must not be capitalized.
	literalRE       = regexp.MustCompile(`^(\S*[:=]|iSCSI|tgt)`)
	markdownEscaper = strings.NewReplacer("*", `\*`, "<", `\<`, `\`, `\\`)
)

// inlineMarkdown converts running text of the help to Markdown.
func inlineMarkdown(s string) string {
	var b strings.Builder
	end := 0
	for _, m := range codeRE.FindAllStringIndex(s, -1) {
		b.WriteString(markdownEscaper.Replace(s[end:m[0]]) + "`" + strings.Trim(s[m[0]:m[1]], "`\"") + "`")
		end = m[1]
	}
	return b.String() + markdownEscaper.Replace(s[end:])
}

// asSentence turns a summary or the help of a flag into a sentence in Markdown.
func asSentence(s string) string {
	if !literalRE.MatchString(s) {
		s = strings.ToUpper(s[:1]) + s[1:]
	}
	return inlineMarkdown(strings.TrimSuffix(s, ".")) + "."
}

func dedent(s string) string { return strings.ReplaceAll(strings.TrimPrefix(s, "  "), "\n  ", "\n") }

// helpToMarkdown converts the paragraphs of a help page. Indented paragraphs become code blocks.
func helpToMarkdown(long string) string {
	var b strings.Builder
	for p := range strings.SplitSeq(strings.TrimSpace(long), "\n\n") {
		switch {
		case strings.HasPrefix(p, "  "):
			b.WriteString("```text\n" + dedent(p) + "\n```\n\n")
		case strings.Contains(p, "\n  "):
			b.WriteString("```text\n" + p + "\n```\n\n")
		case p != "":
			b.WriteString(inlineMarkdown(strings.ReplaceAll(p, "\n", " ")) + "\n\n")
		}
	}
	return strings.ReplaceAll(b.String(), "```\n\n```text\n", "\n")
}

const exampleNodeFile = `cluster     = "0123abcd-4567-89ab-cdef-0123456789ab"
secret_file = "secret"
name        = "n1"
listen      = "10.0.0.1:9500"
data        = "/var/lib/ashlar"
roles       = ["master", "chunkserver", "gateway"]
masters     = ["n1=10.0.0.1:9500", "n2=10.0.0.2:9500", "n3=10.0.0.3:9500"]

[[disk]]
path    = "/srv/disk1"

[[disk]]
path    = "/srv/disk2"
labels  = ["ssd"]
reserve = "10GiB"

[gateway]
nfs3 = false
`

func TestReferenceExampleIsAValidNodeFile(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"secret": string(config.NewSecret()), "ashlar.toml": exampleNodeFile} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := config.LoadServe(filepath.Join(dir, "ashlar.toml")); err != nil {
		t.Error(err)
	}
}

// markdown lets a raw string contain code spans, which it writes between ‹ and ›.
var markdown = strings.NewReplacer("‹", "`", "›", "`").Replace

func configurationPage() string {
	var b strings.Builder
	b.WriteString(markdown(`# Configuration files

This page describes every key of Ashlar's two configuration files. Both are in [TOML](https://toml.io) format.

| File | Purpose | Written by |
|---|---|---|
| [‹`+config.DefaultServeFile+`›](#ashlartoml) | Configures one node. | ‹ashlar install› |
| [‹`+config.DefaultClientFile+`›](#clienttoml) | Tells commands, mounts and Go programs how to reach a cluster and how to authenticate. | ‹ashlar key create› or ‹ashlar install› |

Pools, volumes, exports, shares, targets and floating addresses are not in these files. The masters store them for the
whole cluster, and you change them with [commands](commands.md).

An unknown key or an invalid value is an error. The message gives the file, the line and the key. Values have these formats:

| Type | Format |
|---|---|
| path | A string. A relative path is relative to the directory of the configuration file. |
| host:port | A string such as ‹"10.0.0.1:9500"› or ‹"[2001:db8::1]:9500"›. In a listen address, you can omit the host to listen on all addresses. |
| duration | A string such as ‹"500ms"›, ‹"3s"›, ‹"10m"›, ‹"2h"› or ‹"7d"›. |
| size | A string such as ‹"4096"› or ‹"64MiB"›. ‹KiB›, ‹MiB›, ‹GiB› and ‹TiB› are powers of 1024, and so are their short forms, such as ‹Gi› and ‹G›. ‹kB›, ‹MB›, ‹GB› and ‹TB› are powers of 1000. |

## ashlar.toml

[‹ashlar serve›](commands/serve.md) reads this file only at startup. After you edit it, restart the node with
‹systemctl restart ashlar›, unless the key's description says otherwise. Restart one node at a time, so that the cluster stays available.

Some keys can be overridden by an [environment variable](environment.md#node-settings) or by a flag of ‹ashlar serve›.

In the headings below, ‹timing.lease› means the key ‹lease› in the section ‹[timing]›. The sections ‹[gateway]› and ‹[smb]›
require the role ‹gateway›. This example configures a node with all three roles and two disks:

`) + "```toml\n" + exampleNodeFile + "```\n")
	for _, s := range config.NodeSettings {
		b.WriteString(settingSection(s))
		if s.Applies != "" {
			b.WriteString("- To apply a change: " + s.Applies + "\n")
		}
	}
	b.WriteString(markdown(`
## client.toml

A command reads the [selected client file](commands.md) when it starts. To apply a change to a mount,
unmount the volume and mount it again.

The file must contain one credential: ‹key›, ‹secret_file› or ‹secret›. Prefer a key, because you can
[restrict and revoke it](../operations/security.md).
`))
	for _, s := range config.ClientSettings {
		b.WriteString(settingSection(s))
	}
	return b.String()
}

func settingSection(s config.Setting) string {
	return fmt.Sprintf("\n### `%s`\n\n%s\n\n- Type: %s\n- Default: %s\n", s.Key, s.Doc, s.Type, cmp.Or(s.Default, "none, the key is required"))
}

// entryTable formats entries as a table. An entry can have several terms, separated by commas.
func entryTable(header string, entries []command.HelpEntry) string {
	out := "| " + header + " | Meaning |\n|---|---|\n"
	for _, e := range entries {
		out += "| `" + strings.ReplaceAll(e.Term, ", ", "`, `") + "` | " + markdown(e.Doc) + " |\n"
	}
	return out
}

func mountOptionsPage() string {
	return markdown(`# Mount options

This page lists the options of Ashlar's FUSE mount. Separate them with commas, and pass them with ‹-o› or in ‹/etc/fstab›.
[‹ashlar mount›](commands/mount.md) describes how to mount and unmount a volume.

‹‹‹sh
mount -t ashlar -o soft,timeout=10 /etc/ashlar/client.toml:main /mnt
›››

In ‹/etc/fstab›, add ‹_netdev›, so that the system waits for the network before it mounts the volume.

`) + entryTable("Option", mountcmd.MountOptions) + "\n" + mountcmd.IgnoredMountOptions +
		"\n\nAn unknown option is an error, unless you use `mount -s` or `ashlar mount --sloppy`.\n"
}

// environmentVariables documents the variables other than those of config.Settable, by section.
var environmentVariables = []struct {
	title, intro string
	entries      []command.HelpEntry
}{
	{"Choosing a cluster", "These variables apply to commands, mounts and programs that use the Go SDK.", []command.HelpEntry{
		{Term: config.EnvCluster, Doc: "The cluster to use if you omit ‹--cluster›. The value is a client file, or master addresses as ‹host:port,host:port›. The default is ‹" + config.DefaultClientFile + "›."},
		{Term: config.EnvSecretFile, Doc: "The file that contains the cluster secret. It overrides the secret in a client file, but not a key. If you give master addresses instead of a client file, the default is ‹/etc/ashlar/secret›."},
	}},
	{"Attached images", "This variable applies to `ashlar image attach` and the related commands.", []command.HelpEntry{
		{Term: "ASHLAR_ATTACH_DIR", Doc: "Replaces ‹/run/ashlar-nbd›. Its servers run without systemd."},
	}},
	{"Passwords and secrets", "These commands read a secret from a file if a flag names one. Otherwise they use the variable, or else the terminal or standard input.", []command.HelpEntry{
		{Term: iscsicmd.SecretEnv, Doc: "The CHAP secret for ‹ashlar target account›, and for ‹tgtadm› with the password ‹-›."},
		{Term: smbcmd.PasswordEnv, Doc: "The password for ‹ashlar smb user add›, ‹ashlar smb user set›, ‹ashlar smb join› and ‹ashlar smb leave›."},
		{Term: keycmd.S3SecretEnv, Doc: "The secret access key for ‹ashlar key create --s3 --access-key›."},
		{Term: consolecmd.PasswordEnv, Doc: "The password for ‹ashlar console user add› and ‹ashlar console user set›."},
		{Term: "ASHLAR_SMTP_PASSWORD", Doc: "The SMTP password for ‹ashlar alert add mail›."},
		{Term: "ASHLAR_ALERT_URL", Doc: "The URL for ‹ashlar alert add› and ‹edit›, if you give ‹-› instead."},
	}},
	{"Standard variables", "Ashlar also reads these variables, which other programs define.", []command.HelpEntry{
		{Term: "AWS_ACCESS_KEY_ID", Doc: "The access key of an S3 backup store for ‹ashlar backup›, if you do not give ‹--access-key›."},
		{Term: "AWS_REGION", Doc: "The region of an S3 backup store, if you do not give ‹--region›."},
		{Term: "AWS_DEFAULT_REGION", Doc: "The same, if ‹AWS_REGION› is not set."},
		{Term: "AWS_SESSION_TOKEN", Doc: "The token of temporary credentials for an S3 backup store. Jobs cannot use it."},
		{Term: "AWS_SECRET_ACCESS_KEY", Doc: "The secret key of an S3 backup store for ‹ashlar backup›, if you do not give ‹--secret-key-file›."},
		{Term: "HTTPS_PROXY", Doc: "The proxy for an S3 backup store, and for alert webhooks and heartbeats. ‹HTTP_PROXY› and ‹NO_PROXY› apply too."},
		{Term: "TMPDIR", Doc: "The directory for temporary files of ‹ashlar image import›, if they cannot be stored next to the source file. The default is ‹/var/tmp›. Restoring or searching a backup keeps an index and up to about 4 GiB of data there, by default in ‹/tmp›."},
		{Term: "XDG_RUNTIME_DIR", Doc: "The directory for the default socket of ‹ashlar nbd serve›, unless root runs it."},
		{Term: "XDG_CACHE_HOME", Doc: "In ‹ashlar› below this directory, nodes record encrypted mounts, and clients with an unwritable client file store the masters. The default is ‹~/.cache›, or ‹/var/cache› for root."},
		{Term: "NO_COLOR", Doc: "If it is not empty, ‹ashlar top› uses no colors."},
		{Term: "TERM", Doc: "If it is ‹dumb›, ‹ashlar top› does not use the interactive screen."},
		{Term: "SUDO_USER", Doc: "Replaces the current user's name in console login links, and as the default owner of a new key."},
		{Term: "SOURCE_DATE_EPOCH", Doc: "The date that ‹ashlar man› writes into the man pages. The default is today."},
		{Term: "GOGC", Doc: "The garbage collection target of the Go runtime. If it is not set, a node adjusts the target to the size of its heap."},
		{Term: "GOMEMLIMIT", Doc: "The soft memory limit of the Go runtime. If it is not set, mounts and backup restore commands set their own."},
		{Term: "GOTRACEBACK", Doc: "If it is ‹crash›, a node may write a core dump when it crashes. Clients on the same machine then cannot read its chunk files directly, and use the network."},
		{Term: "NOTIFY_SOCKET, WATCHDOG_USEC", Doc: "systemd sets these variables. A node uses them to report that it is ready, and to send watchdog notifications."},
	}},
	{"Variables that Ashlar sets", "Do not set these variables yourself.", []command.HelpEntry{
		{Term: "ASHLAR_LOCK", Doc: "The name of the lock, in the environment of a command that ‹ashlar lock run› starts."},
		{Term: "ASHLAR_MOUNT_READY_FD, ASHLAR_MOUNT_GUARD, ASHLAR_NODE_WATCHDOG, ASHLAR_ADDRESS_GUARD, ASHLAR_LOCK_HOLDER", Doc: "Internal. They identify the background process of a mount, the watchdogs of a mount, of a node and of floating addresses, and the child process of ‹ashlar lock run›."},
	}},
	{"Testing", "Do not set these variables in production.", []command.HelpEntry{
		{Term: "ASHLAR_FAULTS", Doc: "A file with fault injection rules. A node that has this variable simulates disk errors and clock jumps."},
		{Term: "ASHLAR_CRASH_SEEDS", Doc: "Read only by Ashlar's own crash tests, not by the ‹ashlar› command."},
	}},
}

func environmentPage() string {
	var b strings.Builder
	b.WriteString("# Environment variables\n\nThis page lists the environment variables that Ashlar reads or sets. All of them are optional. For example, to use a local test cluster:\n\n" +
		"```sh\nexport " + config.EnvCluster + "=./try/client.toml\nashlar status\n```\n")
	for i, s := range environmentVariables {
		fmt.Fprintf(&b, "\n## %s\n\n%s\n\n%s", s.title, s.intro, entryTable("Variable", s.entries))
		if i == 0 {
			b.WriteString(nodeVariables())
		}
	}
	return b.String()
}

func nodeVariables() string {
	out := markdown(`
## Node settings

These variables override keys of [‹ashlar.toml›](configuration.md#ashlartoml) for ‹ashlar serve›. They are useful in containers.
A flag of ‹ashlar serve› takes precedence over the variable.

| Variable | Flag | Meaning |
|---|---|---|
`)
	// FromEnv looks up one variable for each element of Settable, and here gets its name as the value.
	for i, o := range config.FromEnv(func(name string) (string, bool) { return name, true }) {
		name := "`--" + servercmd.FlagName(o.Key) + "`"
		if o.Key == "cluster" {
			name = "none"
		}
		out += fmt.Sprintf("| `%s` | %s | %s |\n", o.Value, name, asSentence(config.Settable[i].Help))
	}
	return out
}

func TestReferenceListsEveryEnvironmentVariable(t *testing.T) {
	page, variableRE := environmentPage(), regexp.MustCompile(`"(ASHLAR_[A-Z_]+)["=]|os\.(?:Getenv|LookupEnv)\("(\w+)"`)
	err := filepath.WalkDir("..", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := os.ReadFile(name)
		for _, m := range variableRE.FindAllStringSubmatch(string(source), -1) {
			if v := m[1] + m[2]; v != "PATH" && !strings.Contains(page, "`"+v+"`") {
				t.Errorf("%s uses %s: add it to environmentVariables", name, v)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

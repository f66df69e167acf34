package forms

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/cli/statuscmd"
	"github.com/ashlarfs/ashlar/internal/monitor/console"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
)

// grant is who may run a command in the console, and what it does.
type grant struct {
	role   access.Role
	effect console.Effect
	// consequence is what the form makes the user confirm: see console.Command.Consequence.
	consequence string
}

var (
	shows    = grant{role: access.Viewer, effect: console.Reads}
	confides = grant{role: access.Admin, effect: console.Reads}
	operates = grant{role: access.Operator, effect: console.Changes} // it loses nothing, and lets nobody in
	changes  = grant{role: access.Admin, effect: console.Changes}
	destroys = takes("cannot be undone")
	asks     = takes("") // the command says what it would take away, and needs a confirmation for it
)

// takes is the grant of a command that takes something away without asking.
func takes(consequence string) grant { return grant{access.Admin, console.Destroys, consequence} }

// offer is how the console has a command.
type offer struct {
	grant
	flags  string                    // all that its form has; "..." stands for those from the tables of package schema
	needed string                    // a flag that only its form requires
	fixed  map[string]string         // flags that it is always given
	args   string                    // in place of those of its usage
	secret string                    // label of the secret that the command reads
	noFile bool                      // it would take VOLUME:/PATH, and tell who is no admin of any file
	silent bool                      // the masters make no event of it, so the console does
	check  func(args []string) error // refuses arguments that only a terminal accepts

}

// formFlags returns the flags that the form of the command c has.
func (o offer) formFlags(c *cobra.Command) []string {
	var settings []string
	for _, row := range command.Rows(c) {
		settings = append(settings, row.Flag)
	}
	return strings.Fields(strings.Replace(o.flags, "...", strings.Join(settings, " "), 1))
}

// confirmingFlags are no fields of a form. The console adds them when the user has answered a command's question.
var confirmingFlags = []string{"force", "yes", "shrink", "bucket-settings"}

const bearerToken = "bearer token, if the server requires one"

// offers has the commands and flags that the console runs, in a node's process and with its rights.
// None may read or write a file of the node, or run a program that its owner has not put there for
// that: a FILE, and --ca-file, come from the browser through the environment.
// There are two exceptions. "disk add" and "disk replace" name a directory that is empty or an Ashlar disk.
// "backup add" names a directory in backupcmd.ConsoleStores.
// What is left out is in TestConsoleHasEveryCommandOrSaysWhyNot.
var offers = map[string]offer{
	"address add":    {grant: changes, flags: "..."},
	"address import": {grant: changes},
	"address list":   {grant: shows},
	"address move":   {grant: operates, flags: "auto"},
	"address remove": {grant: takes("disconnects the clients of the address")},
	"address set":    {grant: changes, flags: "..."},

	"alert add heartbeat": {grant: changes, flags: "... ca-file", secret: bearerToken},
	"alert add mail":      {grant: changes, flags: "... ca-file", secret: "password"},
	"alert add program":   {grant: changes, flags: "..."},
	"alert add webhook":   {grant: changes, flags: "... ca-file", secret: bearerToken},
	"alert edit":          {grant: changes, flags: "url ... ca-file", secret: "new password or bearer token, if it changes"},
	"alert import":        {grant: changes, flags: "... ca-file"},
	"alert list":          {grant: shows},
	"alert remove":        {grant: changes},
	"alert set":           {grant: changes, flags: "..."},
	"alert silence":       {grant: operates},
	"alert test":          {grant: operates, flags: "every-node"},
	"alert unsilence":     {grant: operates},

	"backup add":       {grant: changes, flags: "... ca-file", secret: "S3 secret key"},
	"backup delete":    {grant: asks, flags: "dependents"},
	"backup list":      {grant: confides, args: "JOB", flags: "sources backup"},
	"backup ls":        {grant: confides, args: "JOB", flags: "source backup path key-file recursive"},
	"backup protect":   {grant: changes},
	"backup remove":    {grant: destroys},
	"backup restore":   {grant: changes, args: "JOB DESTINATION", flags: "source backup path versions key-file resume overwrite"},
	"backup run":       {grant: operates, flags: "full verify", fixed: map[string]string{"detach": "true"}},
	"backup set":       {grant: changes, flags: "... ca-file", secret: "S3 secret key, only with an access key"},
	"backup status":    {grant: shows, flags: "uncovered"},
	"backup unprotect": {grant: destroys},

	"bucket create": {grant: changes, flags: "..."},
	"bucket info":   {grant: shows},
	"bucket list":   {grant: shows},
	"bucket remove": {grant: takes("ends all S3 access to the bucket, and deletes its rules")},
	"bucket set":    {grant: changes, flags: "... policy-file remove-policy"},

	"bucket proxy set":        {grant: changes},
	"bucket proxy status":     {grant: shows},
	"bucket restore":          {grant: changes, flags: "name"},
	"bucket retention set":    {grant: changes},
	"bucket retention status": {grant: shows},

	"config export": {grant: confides},

	"console logout":      {grant: changes, silent: true},
	"console read-only":   {grant: changes},
	"console status":      {grant: confides},
	"console user add":    {grant: changes, flags: "...", secret: "password"},
	"console user list":   {grant: confides},
	"console user remove": {grant: changes},
	"console user set":    {grant: changes, flags: "...", secret: "new password, if it changes"},

	"disk accept":  {grant: destroys, flags: "discard-newer"},
	"disk add":     {grant: changes, flags: "... system-disk"},
	"disk drain":   {grant: operates},
	"disk info":    {grant: shows},
	"disk list":    {grant: shows},
	"disk remove":  {grant: asks, flags: "force"},
	"disk replace": {grant: changes, flags: "... system-disk"},
	"disk scrub":   {grant: operates},
	"disk set":     {grant: changes, flags: "..."},
	"disk undrain": {grant: operates},

	"dns add":    {grant: changes, flags: "..."},
	"dns list":   {grant: shows},
	"dns set":    {grant: changes, flags: "..."},
	"dns remove": {grant: takes("stops the answers for the name")},

	"encryption recovery-key": {grant: changes},
	"encryption require":      {grant: changes},
	"encryption status":       {grant: shows},

	"events": {grant: shows, flags: "since kind key user after"},

	"export add":              {grant: changes, flags: "to ..."},
	"export set":              {grant: changes, flags: "to ..."},
	"export clients":          {grant: shows},
	"export evict":            {grant: destroys},
	"export import":           {grant: changes, flags: "map resolve allow-nested manage-gids"},
	"export keytab list":      {grant: shows},
	"export keytab remove":    {grant: destroys},
	"export keytab set":       {grant: changes},
	"export list":             {grant: shows},
	"export principal add":    {grant: changes},
	"export principal list":   {grant: shows},
	"export principal remove": {grant: takes("takes the user ID away from the principal")},
	"export principal set":    {grant: changes},
	"export published list":   {grant: shows},
	"export published remove": {grant: takes("disconnects the pods that use the directory"), flags: "node"},
	"export remove":           {grant: takes("disconnects the clients of the export"), flags: "to"},

	"fs chmod":    {grant: changes, flags: "recursive", silent: true},
	"fs chown":    {grant: changes, flags: "recursive", silent: true},
	"fs ls":       {grant: confides, flags: "snapshot"},
	"fs mkdir":    {grant: changes, flags: "parents owner mode", silent: true},
	"fs rm":       {grant: asks, flags: "recursive only-dir", silent: true},
	"fs snapshot": {grant: changes, flags: "replace", silent: true},

	"gateway drain":   {grant: operates},
	"gateway info":    {grant: shows},
	"gateway list":    {grant: shows},
	"gateway undrain": {grant: operates},

	"image clone":             {grant: changes, flags: "template"},
	"image create":            {grant: changes, flags: "..."},
	"image delete":            {grant: asks},
	"image flatten":           {grant: changes},
	"image info":              {grant: shows, noFile: true},
	"image limit":             {grant: changes, flags: "..."},
	"image list":              {grant: shows},
	"image own":               {grant: operates, noFile: true, flags: "auto"},
	"image rename":            {grant: changes},
	"image resize":            {grant: changes},
	"image snapshot create":   {grant: operates, noFile: true, args: "IMAGE...", flags: "name", needed: "name"},
	"image snapshot delete":   {grant: asks},
	"image snapshot list":     {grant: shows, noFile: true},
	"image snapshot rollback": {grant: asks},

	"key create": {grant: changes, flags: "s3 ... configure inherit", secret: "S3 secret, only with an existing access key", fixed: map[string]string{"output": "-"}},
	"key list":   {grant: confides, flags: "all"},
	"key revoke": {grant: takes("locks out the clients of the key permanently"), flags: "unlisted"},
	"key set":    {grant: changes, flags: "... inherit clear"},

	"lock list": {grant: shows, noFile: true, args: "[LOCK]..."},

	"lost accept":      {grant: asks, flags: "use-older discard-older"},
	"lost acknowledge": {grant: destroys, flags: "all"},
	"lost blocks":      {grant: confides},
	"lost forget":      {grant: destroys},
	"lost salvage":     {grant: asks},
	"lost history":     {grant: shows},
	"lost list":        {grant: confides, fixed: map[string]string{"limit": "1000"}},

	"metadata backup":          {grant: operates},
	"metadata release-cleanup": {grant: asks},
	"metadata list":            {grant: shows},
	"metadata set":             {grant: changes, flags: "..."},
	"metadata status":          {grant: shows},

	"node add":     {grant: changes, flags: "learner"},
	"node drain":   {grant: operates},
	"node info":    {grant: shows},
	"node list":    {grant: shows},
	"node remove":  {grant: destroys, flags: "role"},
	"node token":   {grant: changes, flags: "valid"},
	"node undrain": {grant: operates},

	"pool assign":      {grant: changes},
	"pool directories": {grant: confides},
	"pool unassign":    {grant: changes},

	"pool create": {grant: changes, flags: "..."},
	"pool delete": {grant: asks},
	"pool info":   {grant: shows},
	"pool list":   {grant: shows},
	"pool set":    {grant: changes, flags: "..."},

	"quota get":    {grant: confides},
	"quota list":   {grant: shows},
	"quota remove": {grant: changes, flags: "user group"},
	"quota report": {grant: confides},
	"quota set":    {grant: changes, flags: "user group ..."},

	"repair pause":  {grant: operates},
	"repair resume": {grant: operates},
	"repair status": {grant: shows},

	"scrub pause":  {grant: operates},
	"scrub resume": {grant: operates},
	"scrub set":    {grant: changes, flags: "..."},
	"scrub status": {grant: shows},

	"share add":    {grant: changes, flags: "... skip-user-check"},
	"share set":    {grant: changes, flags: "... skip-user-check path clear"},
	"share import": {grant: changes, flags: "map"},
	"share list":   {grant: shows},
	"share remove": {grant: takes("disconnects the clients of the share")},

	"smb disable":          {grant: takes("disconnects all SMB clients")},
	"smb enable":           {grant: changes, flags: "..."},
	"smb privilege grant":  {grant: changes, args: "NAME [PRIVILEGE]..."},
	"smb privilege list":   {grant: shows},
	"smb privilege revoke": {grant: changes, args: "NAME [PRIVILEGE]..."},
	"smb status":           {grant: shows},
	"smb user add":         {grant: changes, flags: "...", secret: "password"},
	"smb user list":        {grant: shows},
	"smb user set":         {grant: changes, flags: "...", secret: "password"},
	"smb user remove":      {grant: takes("removes the user from all shares, and deletes the password")},

	"snapshot create":          {grant: operates},
	"snapshot delete":          {grant: asks},
	"snapshot list":            {grant: shows, flags: "space"},
	"snapshot restore":         {grant: asks, flags: "to overwrite"},
	"snapshot rollback":        {grant: asks, flags: "save-as"},
	"snapshot schedule add":    {grant: changes, flags: "... replace"},
	"snapshot schedule list":   {grant: shows},
	"snapshot schedule remove": {grant: asks, flags: "delete-snapshots"},

	"target account add":    {grant: changes, secret: "secret"},
	"target account bind":   {grant: changes, flags: "outgoing"},
	"target account delete": {grant: destroys},
	"target account list":   {grant: shows},
	"target account set":    {grant: changes, secret: "secret"},
	"target account unbind": {grant: changes, flags: "outgoing"},
	"target acl allow":      {grant: changes},
	"target acl deny":       {grant: asks},
	"target apply":          {grant: changes},
	"target client-config":  {grant: shows},
	"target create":         {grant: changes, flags: "lun ..."},
	"target delete":         {grant: asks},
	"target import":         {grant: changes},
	"target info":           {grant: shows},
	"target list":           {grant: shows},
	"target lun add":        {grant: changes, flags: "lun ... param"},
	"target lun remove":     {grant: asks},
	"target lun set":        {grant: changes, flags: "... param"},
	"target portal add":     {grant: changes},
	"target portal list":    {grant: shows},
	"target portal remove":  {grant: takes("disconnects the initiators that use the portal")},
	"target session close":  {grant: changes},
	"target session list":   {grant: shows},
	"target set":            {grant: changes, flags: "..."},

	"target published list":   {grant: shows},
	"target published remove": {grant: destroys},

	"tier flush":  {grant: operates},
	"tier off":    {grant: changes},
	"tier set":    {grant: changes, flags: "..."},
	"tier status": {grant: shows},

	"trash empty":   {grant: asks, flags: "since until image volume id"},
	"trash list":    {grant: confides, flags: "since until images volumes", fixed: map[string]string{"limit": "200"}},
	"trash restore": {grant: changes, flags: "since until image volume id to all overwrite"},
	"trash set":     {grant: changes, flags: "... images"},
	"trash status":  {grant: shows},

	"trust authority":     {grant: shows},
	"trust encrypt":       {grant: changes},
	"trust retire-secret": {grant: destroys},
	"trust rotate":        {grant: destroys, flags: "force"},
	"trust status":        {grant: shows},

	"upgrade finish": {grant: changes},
	"upgrade status": {grant: shows},

	"usage": {grant: confides, args: "[PATH]", flags: "by pool limit refresh"},

	"volume create": {grant: changes, flags: "... inherit"},
	"volume delete": {grant: asks},
	"volume info":   {grant: shows},
	"volume list":   {grant: shows},
	"volume set":    {grant: changes, flags: "rename inherit ..."},

	"why": {grant: shows, noFile: true, args: "[node|disk|pg|image] [NAME]", flags: "if-lost groups", check: statuscmd.NeedWhyNoun},
}

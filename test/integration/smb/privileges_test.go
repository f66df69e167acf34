//go:build integration

package smb

// copyAll begins a program that can do what "robocopy /COPYALL" does with a file: create it with the right to change
// the audit list, and set the owner, the ACL and the audit list at once. The file becomes bob's, and excludes alice.
const copyAll = python + `from samba.dcerpc import security
bob = os.popen("rpcclient $N2 -c \"lookupnames bob\"").read().split()[1]
wanted = security.descriptor.from_sddl(f"O:{bob}G:S-1-22-2-100D:P(A;;0x1f01ff;;;{bob})S:(AU;SA;SD;;;WD)", security.dom_sid(bob))
def copy(c, name):
	f = c.create(name, DesiredAccess=0x10e0003, CreateDisposition=3); c.set_sd(f, wanted, 15); c.close(f)
def check(c, name):
	got = c.get_sd(c.create(name, DesiredAccess=0x1020000, ShareAccess=7), 15).as_sddl()
	assert got == wanted.as_sddl(), got
def fails(f, *args):
	try: f(*args)
	except Exception as e: return hex(e.args[0])
`

func privileges(s *site) {
	const notHeld = "0xc0000061" // STATUS_PRIVILEGE_NOT_HELD
	s.sh("ashlar share add restore main:/locks --option 'admin users=alice'")
	s.has(s.sh(copyAll+`print(fails(copy, connect("N1", "restore"), "copied"))'`), notHeld)

	s.sh("ashlar smb privilege grant @users")
	s.sh(copyAll + `held = connect("N2", "locks"); copy(held, "copied"); check(connect("N3", "restore"), "copied")
assert os.system("ashlar smb privilege revoke @users") == 0
end = time.time() + 30
while not fails(held.list, ""): assert time.time() < end'`)
	s.has(s.withMount("stat -c %U locks/copied"), "bob")
	s.has(s.sh(copyAll+`print(fails(check, connect("N2", "restore"), "copied"))'`), notHeld)

	// A request without an ACL changes only the owner.
	s.sh(copyAll + `c = connect("N2", "restore"); f = c.create("given", DesiredAccess=0xc0003, CreateDisposition=3)
c.set_sd(f, security.descriptor.from_sddl(f"O:{bob}", security.dom_sid(bob)), 1); c.close(f)'`)
	s.has(s.withMount("stat -c %U locks/given"), "bob")

	s.has(s.sh("ashlar smb privilege grant @absent"), "cannot grant privileges to @absent")
	s.sh("ashlar smb privilege revoke @absent; ashlar smb privilege grant alice; ashlar status --wait")
}

// hasPrivileges waits until alice can read the audit list that the test of the privileges has set.
func hasPrivileges(s *site, gateway string) {
	s.says("", copyAll+`check(connect("`+gateway+`", "restore"), "copied")'`)
}

//go:build integration

package guests

var _ = compare(comparison{
	name: "two-clients",
	want: "locked\nwritten locally",
	run: func(s *nfsServer) string {
		s.local("echo written locally >file")
		s.export(".", "no_root_squash", "--squash", "none")
		first, second := s.newClient(), s.newClient()
		return s.Run("flock %s/file flock -n %s/file true || echo locked; cat %s/file",
			first.mount(".", "vers=4.2"), second.mount(".", "vers=4.1"), second.mount(".", "vers=3,nolock"))
	},
})

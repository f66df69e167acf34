package command

import "testing"

func TestRemotePathsAreToldFromLocalOnes(t *testing.T) {
	for in, want := range map[string]VolumePath{
		"main:/a/b":  {"main", "a/b", "main:/a/b"},
		"main:":      {"main", ".", "main:"},
		":/x":        {"", "x", ":/x"},
		"main:../up": {"main", "up", "main:../up"},
	} {
		if got, ok := ParseVolumePath(in); !ok || got != want {
			t.Errorf("parseRemote(%q) = %+v, %v", in, got, ok)
		}
	}
	for _, in := range []string{"a", "./a:b", "/a:b", ""} {
		if got, ok := ParseVolumePath(in); ok {
			t.Errorf("parseRemote(%q) = %+v, want a local path", in, got)
		}
	}
}

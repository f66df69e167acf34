package namespace

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The package comment is the contract with the packages above this one, so a new exported method must be added to it.
func TestThePackageCommentListsTheExportedMethodsOfOp(t *testing.T) {
	text, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	listed := []string{"Snapshots", "Summaries", "Trash"} // they return the types that the comment names
	for _, row := range regexp.MustCompile(`(?m)^//\t[a-z ]+  ([A-Z]\w+(?:, \w+)+)$`).FindAllSubmatch(text, -1) {
		listed = append(listed, strings.Split(string(row[1]), ", ")...)
	}
	var exported []string
	for m := range reflect.TypeFor[*Op]().Methods() {
		exported = append(exported, m.Name)
	}
	slices.Sort(listed)
	if diff := cmp.Diff(listed, exported); diff != "" {
		t.Errorf("the methods of Op (-listed +exported):\n%s", diff)
	}
}

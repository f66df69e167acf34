package admin

import (
	"reflect"
	"testing"
)

func TestARemovedUserLosesItsRightsWithoutOpeningAShare(t *testing.T) {
	s := Share{Users: []string{"Anna"}, Options: map[string]string{"admin users": "anna", "write list": `"anna b", anna annabel`, "invalid users": "anna"}}
	want := Share{Users: []string{removedUser}, Options: map[string]string{"write list": `"anna b" annabel`, "invalid users": "anna"}}
	if !s.removeUser("anna") || !reflect.DeepEqual(s, want) || s.removeUser("anna") {
		t.Errorf("got %+v, want %+v", s, want)
	}
}

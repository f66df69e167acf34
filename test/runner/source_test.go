package main

import "testing"

// With t.Helper, a message has the line of the call and not the line of the comparison.
func TestAComparisonInALocalHelperIsRecognized(t *testing.T) {
	s, err := parseFile("a_test.go", `package a
func TestA(t *testing.T) {
	check := func() { t.Helper(); if !bytes.Equal(x, y) { t.Fatal() } }
	wait := func() { t.Helper(); if late { t.Fatal() } }
	check()
	wait()
}`)
	if err != nil {
		t.Fatal(err)
	}
	for line, want := range map[int]bool{5: true, 6: false} {
		if got := s.comparesDataAt("a_test.go", line); got != want {
			t.Errorf("line %d: got %v, want %v", line, got, want)
		}
	}
}

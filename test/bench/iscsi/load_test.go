package main

import (
	"testing"
	"time"
)

func TestTheLoadGeneratorGetsFractionsOfASecond(t *testing.T) {
	l := load{flags: []string{"-c", "echo 0 0 0 0 0 0 $2", "iload"}} // reports the value of -t as its duration
	if s, err := l.generate(t.Context(), "sh", "url", 1500*time.Millisecond); err != nil || s.took != 1.5 {
		t.Errorf("the generator ran for %v s: %v", s.took, err)
	}
}

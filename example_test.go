package ashlar_test

import (
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
)

// Test the kind of an error with errors.Is. This also works when the error is wrapped.
func ExampleKind() {
	var err error = ashlar.E("open image", ashlar.Busy, "default/disk1", nil)
	err = fmt.Errorf("cannot start the backup: %w", err)

	fmt.Println(err)
	fmt.Println(errors.Is(err, ashlar.Busy))
	fmt.Println(ashlar.KindOf(err).Retryable())
	// Output:
	// cannot start the backup: open image default/disk1: busy
	// true
	// false
}

func ExamplePrintable() {
	fmt.Println(ashlar.Printable("report.txt"))
	fmt.Println(ashlar.Printable("two\nlines"))
	// Output:
	// report.txt
	// "two\nlines"
}

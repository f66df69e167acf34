package address

import (
	"fmt"
	"strings"
	"testing"
)

var mailImports = map[string]string{
	"\ufeffglobal_defs\r\n{\r\n notification_email {\r\n a@x ! first\r\n # b@x\r\n \"C D <c@x>\"\r\n }\r\n notification_email_from k@x\r\n" +
		" smtp_server 2001:db8::1 2525\r\n smtp_helo_name lb\r\n smtp_connect_timeout 30\r\n}\r\n": "{[a@x C D <c@x>] k@x lb [2001:db8::1]:2525 [line 11: smtp_connect_timeout]}",
	"global_defs { notification_email { a@x b@x } smtp_server m }\nother { smtp_server n }\ninclude more": "{[a@x b@x]   m:25 [line 3: include]}",

	"global_defs { smtp_server m }": "no global_defs block with notification_email",
	"global_defs {":                 "no closing }",
	"}":                             "no block is open",
}

func TestImportMail(t *testing.T) {
	for text, want := range mailImports {
		if got := fmt.Sprint(ImportMail(text)); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

func FuzzImportMail(f *testing.F) {
	for text := range mailImports {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if in, err := ImportMail(text); err == nil && (len(in.To) == 0 || in.Server == "") {
			t.Errorf("%+v", in)
		}
	})
}

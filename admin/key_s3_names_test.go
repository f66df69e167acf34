package admin

import "testing"

func FuzzSetPolicy(f *testing.F) {
	f.Add(`{"Statement":{"Principal":{"AWS":["arn:aws:iam::1:user/web"]}}}`, "web")
	f.Add(`{"Statement":[{"Resource":"arn:aws:s3:::b/${aws:username}/*"}]}`, "anna")
	f.Fuzz(func(t *testing.T, policy, name string) {
		k, b := S3Key{Name: name, AccessKey: "NEW", ReusesName: true}, Bucket{Owner: name + "-other"}
		if b.SetPolicy(policy, false, nil); k.NamedInPolicy(&b) {
			t.Error("a policy means a key that did not exist when it was set")
		}
		if b.SetPolicy(policy, false, []S3Key{k}); k.CouldInherit(&b) {
			t.Error("a policy does not mean the key that had the name when it was set")
		}
	})
}

configure() {
	cat >main.tf <<-END
		terraform {
		  backend "s3" {
		    bucket       = "$BUCKET"
		    key          = "site.tfstate"
		    region       = "us-east-1"
		    endpoints    = { s3 = "$ENDPOINT" }
		    use_lockfile = true

		    use_path_style              = true
		    skip_credentials_validation = true
		    skip_requesting_account_id  = true
		    skip_metadata_api_check     = true
		  }
		}

		resource "terraform_data" "large" {
		  input = sensitive(filebase64("$DATA/medium"))

		  # The first run holds the lock while it starts the second.
		  provisioner "local-exec" {
		    command = "! '$CLIENT' plan -no-color >second-run 2>&1"
		  }
		}

		output "data" {
		  value     = terraform_data.large.output
		  sensitive = true
		}
	END
	export CHECKPOINT_DISABLE=1 TF_INPUT=0 TF_CLI_ARGS=-no-color
	tofu() { "$CLIENT" "$@"; }
}

store() {
	tofu init
	tofu apply -auto-approve
	grep 'Error acquiring the state lock' second-run
	grep PreconditionFailed second-run
}

verify() {
	repeat_after 'Failed to read remote state: .*(connection reset|broken pipe|unexpected EOF)' tofu state list
	tofu output -raw data | base64 -d | cmp - "$DATA/medium"
	tofu plan -detailed-exitcode
}

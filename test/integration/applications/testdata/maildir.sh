# A maildir: letters are delivered through one mount, while a reader on each takes what it
# can get. Each letter is taken once.
mkdir -p mail/tmp mail/new mail/cur
letters=200
deliver() {
	for i in $(seq $letters); do
		echo "letter $i" > "mail/tmp/$i"
		mv "mail/tmp/$i" "mail/new/$i"
	done
	touch "$LOCAL/delivered"
}
take() { # NAME DIRECTORY
	perl - "$2/mail" "$LOCAL/delivered" <<-'P' > "$LOCAL/$1"
		my ($mail, $delivered) = @ARGV;
		for (;;) {
			my $last = -e $delivered;
			opendir(my $new, "$mail/new") or die "$mail/new: $!";
			my @letters = grep { !/^\./ } readdir $new;
			closedir $new;
			last if $last && !@letters;
			for (@letters) {
				rename("$mail/new/$_", "$mail/cur/$_:2,S") or $!{ENOENT} ? next : die "rename $_: $!";
				open(my $letter, "<", "$mail/cur/$_:2,S") or die "open $_: $!";
				print <$letter>;
				unlink("$mail/cur/$_:2,S") or die "unlink $_: $!";
			}
		}
	P
}
deliver &
both take
echo "taken: $(cat "$LOCAL/one" "$LOCAL/two" | wc -l), different: $(sort -u "$LOCAL/one" "$LOCAL/two" | wc -l) of $letters"

# Prints each comment of the form "## PURPOSE: TEXT" with the target below it, grouped by purpose.
/^## / {
	purpose = $2
	text = substr($0, length("## " purpose " ") + 1)
}

text && /^[a-z][a-z0-9-]*:/ {
	sub(/:.*/, "")
	targets[purpose] = targets[purpose] sprintf("  %-20s %s\n", $0, text)
	text = ""
}

END {
	count = split("Start: Build: Check: Campaign: Benchmark:", purposes)
	for (i = 1; i <= count; i++) {
		printf "%s\n%s", purposes[i], targets[purposes[i]]
	}
}

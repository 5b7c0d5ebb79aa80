# Reads each comment of the form "## PURPOSE: TEXT" with the target below it.
#
#   purposes=LIST     prints the targets of these purposes
#   entrance=PURPOSE  prints the names for "make benchmark" or "make campaign"
#   resolve=1         with entrance, prints only the target for the environment's NAME
/^## / {
	purpose = substr($2, 1, length($2) - 1)
	text = substr($0, length("## " $2 " ") + 1)
}

text && /^[a-z][a-z0-9-]*:/ {
	sub(/:.*/, "")
	name = $0
	if (purpose == "Benchmark") {
		sub(/^bench-/, "", name)
	}
	targets[purpose, name] = $0
	lines[purpose] = lines[purpose] sprintf("  %-20s %s\n", name, text)
	text = ""
}

END {
	command = tolower(entrance)
	wanted = ENVIRON["NAME"]
	if (!entrance) {
		count = split(purposes, list)
		for (i = 1; i <= count; i++) {
			printf "%s:\n%s", list[i], lines[list[i]]
		}
	} else if (!resolve) {
		printf "Usage: make %s NAME=name [VARIABLE=value ...]\n\nNames:\n%s", command, lines[entrance]
	} else if ((entrance, wanted) in targets) {
		print targets[entrance, wanted]
	} else {
		printf "unknown %s \"%s\": run \"make %s\" to list the names\n", command, wanted, command >"/dev/stderr"
		exit 2
	}
}

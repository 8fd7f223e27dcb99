# Converts one page of docs/reference/commands to a man page. It knows only the Markdown that tests/reference writes.
# Variables: name (of the man page), date.

# Text in which nothing is special to roff. A line may break after any comma, so that long option values fit.
function literal(text,    result, i, c) {
    result = text ~ /^[.']/ ? "\\&" : ""
    for (i = 1; i <= length(text); i++) {
        c = substr(text, i, 1)
        result = result (c == "\\" ? "\\e" : c == "-" ? "\\-" : c == "'" ? "\\(aq" : c == "," ? ",\\:" : c)
    }
    return result
}

# Markdown text: a link becomes its label, and code becomes bold.
function inline(text,    parts, count, result, i) {
    gsub(/\\\|/, "|", text)
    gsub(/\\</, "<", text)
    gsub(/\\\*/, "*", text)
    while (match(text, /\[`[^`]*`\]\([^)]*\)/)) {
        i = index(substr(text, RSTART), "`](")
        text = substr(text, 1, RSTART - 1) substr(text, RSTART + 1, i - 1) substr(text, RSTART + RLENGTH)
    }
    count = split(text, parts, "`")
    for (i = 1; i <= count; i++) result = result (i % 2 ? literal(parts[i]) : "\\fB" literal(parts[i]) "\\fR")
    return result
}

BEGIN { printf ".TH %s 1 %s Roadstead\n.nh\n.ad l\n", literal(toupper(name)), date }

/^```/ {
    code = !code
    if (code) blocks++
    print code ? (blocks == 1 ? ".SH SYNOPSIS\n.nf" : ".PP\n.nf") : ".fi"
    if (!code && blocks == 1) printf ".SH DESCRIPTION\n%s", description
    next
}
code { print literal($0); next }
/^$/ || /^<!--/ || /^# / || /^\|---/ { next }
/^## / { print ".SH " literal(substr($0, 4)); next }
/^\| .* \| \|$/ { print ".SS " literal(substr($0, 3, length($0) - 6)); next }
/^\| / {
    split(substr($0, 3, length($0) - 4), cells, / \| /)
    print ".TP\n" inline(cells[1]) "\n" inline(cells[2])
    next
}
# The paragraphs before the usage: the first is the summary.
!blocks {
    if (description == "") print ".SH NAME\n" literal(name) " \\- " inline($0)
    description = description ".PP\n" inline($0) "\n"
    next
}
{ print ".PP\n" inline($0) }

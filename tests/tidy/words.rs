//! Text that must not be released.

/// Reports machine-specific paths, and deferred work without an issue number, in any text file.
pub(crate) fn check_text(path: &str, text: &str) -> Vec<String> {
    // Searching the whole text first is much cheaper than searching each line.
    let occurs = |word: &String| text.contains(word.as_str());
    let places: Vec<String> = machine_paths().into_iter().filter(occurs).collect();
    let words: Vec<String> = deferral_words().into_iter().filter(occurs).collect();
    let mut violations = Vec::new();
    if places.is_empty() && words.is_empty() {
        return violations;
    }
    for (index, line) in text.lines().enumerate() {
        let at = format!("{path}:{}", index + 1);
        if let Some(place) = places.iter().find(|place| line.contains(place.as_str())) {
            violations.push(format!("{at}: {place} is a path of one machine"));
        }
        if let Some(word) = words.iter().find(|word| is_deferred(line, word)) {
            violations.push(format!("{at}: {word} without an issue; write {word}(#123)"));
        }
    }
    violations
}

// Assembled from parts, so that this file passes its own rule.
fn machine_paths() -> Vec<String> {
    [["/wo", "rk/"], ["/ho", "me/"], ["/Us", "ers/"], ["/root", "/."]]
        .iter()
        .map(|p| p.concat())
        .collect()
}

fn deferral_words() -> Vec<String> {
    [["TO", "DO"], ["FIX", "ME"], ["XX", "X:"], ["HA", "CK:"]].iter().map(|p| p.concat()).collect()
}

fn is_deferred(line: &str, word: &str) -> bool {
    let Some((before, after)) = line.split_once(word) else { return false };
    let whole = !before.ends_with(|c: char| c.is_alphanumeric() || c == '_')
        && !after.starts_with(|c: char| c.is_alphanumeric() || c == '_');
    whole && !after.starts_with("(#")
}

#[test]
fn machine_paths_and_orphaned_work_are_caught() {
    let work = machine_paths().remove(0);
    assert_eq!(check_text("a.md", &format!("see {work}x")).len(), 1);
    let word = deferral_words().remove(0);
    assert_eq!(check_text("a.rs", &format!("// {word}: later")).len(), 1);
    assert_eq!(check_text("a.rs", &format!("// {word}(#12): later")).len(), 0);
    assert_eq!(check_text("a.rs", &format!("let MAS{word}S = 1;")).len(), 0);
}

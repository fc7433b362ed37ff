//! Unions, intersections and differences of inputs that are read whole, counted or looked up in.

use std::collections::BTreeMap;

use fastrand::Rng;

use crate::client::{Client, NOW};
use crate::lone::Lone;

type Scores = BTreeMap<u32, u32>;

/// The strings of a reply.
fn strings(reply: &str) -> Vec<u32> {
    assert!(reply.starts_with('*'), "{reply}");
    reply.split("\\r\\n").filter_map(|line| line.parse().ok()).collect()
}

/// The score of a member in a result. An input's weight is its place, from 1.
fn expected_score(algebra: &str, inputs: [&Scores; 3], member: u32) -> Option<u32> {
    let scores = inputs.map(|input| input.get(&member));
    let is_in = match algebra {
        "UNION" => scores.iter().any(Option::is_some),
        "INTER" => scores.iter().all(Option::is_some),
        _ => matches!(scores, [Some(_), None, None]),
    };
    is_in.then(|| scores.iter().zip(1..).map(|(it, weight)| it.unwrap_or(&0) * weight).sum())
}

#[test]
fn results_do_not_depend_on_how_the_inputs_are_read() {
    let mut rng = Rng::with_seed(1);
    let mut client = Client::new();
    let mut node = Lone::start(NOW);
    let mut keys = Vec::new();
    for kind in ['S', 'Z'] {
        for count in [0, 3, 64, 65, 120, 300, 400] {
            let key = format!("{kind}{count}");
            let mut scores = Scores::new();
            for member in rng.choose_multiple(0..420, count) {
                let score = (kind == 'Z').then(|| rng.u32(..9));
                let shown = score.map_or_default(|score| score.to_string());
                client.execute(&format!("{kind}ADD {key} {shown} {member}"), &mut node);
                scores.insert(member, score.unwrap_or(1));
            }
            keys.push((key, scores));
        }
    }
    for algebra in ["UNION", "INTER", "DIFF"].repeat(300) {
        client.view.has_one_primary = rng.bool();
        let chosen = [(); 3].map(|()| rng.choice(&keys).unwrap());
        let names = chosen.map(|(key, _)| key.as_str()).join(" ");
        let inputs = chosen.map(|(_, scores)| scores);
        let scored = |member| Some((member, expected_score(algebra, inputs, member)?));
        let mut expected = Vec::from_iter((0..420).filter_map(scored));

        let reply = client.execute(&format!("S{algebra} {names}"), &mut node);
        if chosen.iter().any(|(key, scores)| key.starts_with('Z') && !scores.is_empty()) {
            assert!(reply.starts_with("-WRONGTYPE"), "S{algebra} {names}: {reply}");
        } else {
            let mut members = strings(&reply);
            members.sort_unstable();
            assert!(members.iter().eq(expected.iter().map(|it| &it.0)), "S{algebra} {names}");
        }

        let weights = if algebra == "DIFF" { "" } else { "WEIGHTS 1 2 3" };
        let line = format!("Z{algebra} 3 {names} {weights} WITHSCORES");
        expected.sort_by_cached_key(|(member, score)| (*score, member.to_string()));
        let expected = Vec::from_iter(expected.into_iter().flat_map(<[u32; 2]>::from));
        assert_eq!(strings(&client.execute(&line, &mut node)), expected, "{line}");
    }
}

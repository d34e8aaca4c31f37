//! `member release`: ends the wait of `--quorate-stop-wait`, where no second signal can be sent.

use client::{Client, http};
use cobra::exit::{self, Failure, Outcome, bad_args, write_line};
use messages::release::{PATH, Released};

use crate::table::Invocation;

pub async fn run(run: &mut Invocation) -> Outcome {
    let session = local::open(run, local::Reach::Member)?;
    let ([endpoint], []) = (session.config.endpoints.as_slice(), run.args.as_slice()) else {
        return Err(bad_args("give the member as the only endpoint, and no argument"));
    };

    let failed = |cause: String| Failure::new(exit::ERROR, format!("{endpoint} was not released: {cause}"));
    let request = async {
        let client = Client::connect(session.config_for(endpoint)).await?;
        http::request(&client, "POST", endpoint, PATH, session.call()).await
    };
    let page = request.await.map_err(|error| failed(error.to_string()))?;

    match (page.status, serde_json::from_str::<Released>(&page.body)) {
        (200, Ok(released)) => write_line(&format!("{} stops now", released.name.escape_debug())),
        (401 | 403, _) => Err(failed("this command needs the role root".into())),
        (404, _) => Err(failed("it is Go etcd or a proxy".into())),
        _ => Err(failed(page.body.trim().escape_debug().to_string())),
    }
}

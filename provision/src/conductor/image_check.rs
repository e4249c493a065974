//! Checks an image that is not assigned to a node yet.

use super::Deployments;
use crate::image::ImageError;
use baton_model::causes::with_causes;
use baton_model::json::Json;
use baton_model::node::record::NodeRecord;
use baton_model::port::BoxFuture;
use baton_model::port::provision::ImageCheck;

impl ImageCheck for Deployments {
    fn check(&self, mut node: NodeRecord) -> BoxFuture<'_, Result<Option<Box<str>>, String>> {
        let checked = async move {
            let checksum = Box::pin(self.0.images.checksum_of(&node)).await?;
            let digits = checksum.map(|checksum| checksum.digits);
            let mut info = node.instance_info.to_map();
            info.insert("image_checksum".to_owned(), digits.as_deref().into());
            node.instance_info = Json::from_map(&info);
            if Box::pin(self.0.direct.find(&node)).await?.is_none() {
                Box::pin(self.0.images.prepare(&node)).await?;
            }
            Ok::<_, ImageError>(digits)
        };
        Box::pin(async { checked.await.map_err(|error| with_causes(&error)) })
    }
}

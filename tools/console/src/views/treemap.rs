//! Divides a rectangle into tiles of given areas, each as square as the others allow.

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Tile {
    pub x: f64,
    pub y: f64,
    pub width: f64,
    pub height: f64,
}

/// Returns one tile for each weight, in their order. The weights are positive, and should descend.
///
/// It lays a strip along the shorter side, and adds tiles to it while that makes its worst tile squarer.
pub fn tiles(weights: &[f64], mut free: Tile) -> Vec<Tile> {
    let scale = free.width * free.height / weights.iter().sum::<f64>();
    let areas: Vec<f64> = weights.iter().map(|weight| weight * scale).collect();

    let mut rest = &areas[..];
    let mut tiles = Vec::new();
    while !rest.is_empty() {
        let is_column = free.width >= free.height;
        let side = free.width.min(free.height).max(f64::MIN_POSITIVE);
        let thickness = |count: usize| rest[..count].iter().sum::<f64>() / side;
        let worst = |count: usize| {
            let square = thickness(count).powi(2);
            rest[..count].iter().map(|area| (area / square).max(square / area)).fold(0.0, f64::max)
        };
        let count = (1..rest.len()).find(|count| worst(count + 1) > worst(*count)).unwrap_or(rest.len());

        let thickness = thickness(count);
        let mut along = 0.0;
        for length in rest[..count].iter().map(|area| area / thickness) {
            tiles.push(if is_column {
                Tile { x: free.x, y: free.y + along, width: thickness, height: length }
            } else {
                Tile { x: free.x + along, y: free.y, width: length, height: thickness }
            });
            along += length;
        }

        if is_column {
            free.x += thickness;
            free.width -= thickness;
        } else {
            free.y += thickness;
            free.height -= thickness;
        }
        rest = &rest[count..];
    }

    tiles
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tiles_have_their_areas_and_do_not_overlap() {
        let weights: Vec<f64> = (1..=60).map(|rank| 1000.0 / f64::from(rank)).collect();
        let tiles = tiles(&weights, Tile { x: 0.0, y: 0.0, width: 200.0, height: 100.0 });
        let sum = weights.iter().sum::<f64>();
        assert_eq!(tiles.len(), 60);
        for (index, (a, weight)) in tiles.iter().zip(&weights).enumerate() {
            assert!((a.width * a.height - 20_000.0 * weight / sum).abs() < 1e-6);
            assert!(
                a.x + a.width < 200.001
                    && a.y + a.height < 100.001
                    && (0.2..5.0).contains(&(a.width / a.height)),
                "{a:?}"
            );
            for b in &tiles[..index] {
                assert!(b.x + b.width < a.x + 1e-6 || b.y + b.height < a.y + 1e-6, "{a:?} {b:?}");
            }
        }
    }
}

//! Point addition on P-256.
//!
//! A sum is kept as (X, Y, ZZ, ZZZ) with x = X / ZZ, y = Y / ZZZ and ZZ^3 = ZZZ^2, so that adding a point needs no
//! inversion: 8 multiplications and 2 squares ("XYZZ coordinates" of the Explicit-Formulas Database, madd-2008-s and
//! dbl-2008-s-1). Every case is covered: the point at infinity, the same point, the opposite one. Not constant-time:
//! signatures are public.

use std::ops::AddAssign;

use crrl::field::GFp256 as FieldElement;

/// A point other than the one at infinity. Fills one cache line.
#[derive(Debug, Clone, Copy)]
#[repr(align(64))]
pub(super) struct Point {
    pub(super) x: FieldElement,
    pub(super) y: FieldElement,
}

/// A sum of points. At infinity `zz` is zero.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sum {
    x: FieldElement,
    y: FieldElement,
    zz: FieldElement,
    zzz: FieldElement,
}

/// An x coordinate as a fraction, which saves the division.
#[derive(Debug, Clone, Copy)]
pub(super) struct Abscissa {
    numerator: FieldElement,
    denominator: FieldElement,
}

impl Abscissa {
    /// The x coordinate `numerator / denominator`. `None` if the denominator is zero.
    pub(super) fn new(numerator: FieldElement, denominator: FieldElement) -> Option<Self> {
        (!is_zero(denominator)).then_some(Self { numerator, denominator })
    }

    pub(super) fn is(&self, x: FieldElement) -> bool {
        is_zero(x * self.denominator - self.numerator)
    }
}

impl Sum {
    /// The sum of no points: the point at infinity.
    pub(super) const EMPTY: Self =
        Self { x: FieldElement::ONE, y: FieldElement::ONE, zz: FieldElement::ZERO, zzz: FieldElement::ZERO };

    fn is_infinity(&self) -> bool {
        is_zero(self.zz)
    }

    /// The x coordinate of the sum. None at infinity.
    pub(super) fn abscissa(&self) -> Option<Abscissa> {
        Abscissa::new(self.x, self.zz)
    }

    pub(super) fn doubled(&self) -> Self {
        let u = self.y.mul2();
        let v = u.square();
        let (w, s) = (u * v, self.x * v);
        // The slope's numerator is 3 (x^2 - 1), because the curve is y^2 = x^3 - 3 x + b.
        let m = (self.x.square() - self.zz.square()).mul3();
        let x = m.square() - s.mul2();
        Self { x, y: m * (s - x) - w * self.y, zz: v * self.zz, zzz: w * self.zzz }
    }

    /// Converts sums, none of them at infinity, to affine points with a single inversion.
    pub(super) fn normalise(sums: &[Self]) -> Vec<Point> {
        let mut inverses: Vec<FieldElement> = sums.iter().map(|sum| sum.zzz).collect();
        FieldElement::batch_invert(&mut inverses);
        let point = |(sum, zzz_inverse): (&Self, FieldElement)| {
            let z_inverse = sum.zz * zzz_inverse;
            Point { x: sum.x * z_inverse.square(), y: sum.y * zzz_inverse }
        };
        sums.iter().zip(inverses).map(point).collect()
    }
}

impl From<Point> for Sum {
    fn from(point: Point) -> Self {
        Self { x: point.x, y: point.y, zz: FieldElement::ONE, zzz: FieldElement::ONE }
    }
}

impl FromIterator<Point> for Sum {
    fn from_iter<I: IntoIterator<Item = Point>>(points: I) -> Self {
        points.into_iter().fold(Self::EMPTY, |mut sum, point| {
            sum += point;
            sum
        })
    }
}

/// Shortens each list of points without changing its sum, if there are enough points for that to pay.
///
/// Two points are added with 6 multiplications instead of 10 if their slopes need no division of their own, and one
/// division is enough for many (Montgomery's trick). So neighbours in each sum are added to each other, in all sums at
/// once.
pub(super) fn add_neighbours(sums: &mut [Vec<Point>]) {
    for _ in 0..ROUNDS_MAX {
        let count = sums.iter().map(|points| points.len() / 2).sum();
        if count < NEIGHBOURS_MIN {
            return;
        }
        let mut inverses: Vec<FieldElement> = Vec::with_capacity(count);
        inverses.extend(sums.iter().flat_map(|points| points.as_chunks().0).map(|[a, b]| b.x - a.x));
        FieldElement::batch_invert(&mut inverses);
        let mut inverses = inverses.into_iter();
        for points in &mut *sums {
            let (neighbours, mut kept) = (points.len() / 2, 0);
            for (at, inverse) in (0..neighbours).zip(&mut inverses) {
                let (one, other) = (points[2 * at], points[2 * at + 1]);
                if is_zero(inverse) {
                    // The two points have the same x, so the slope is undefined. Keep both: `Sum` handles this case
                    // later.
                    [points[kept], points[kept + 1]] = [one, other];
                    kept += 2;
                } else {
                    points[kept] = one.plus(other, inverse);
                    kept += 1;
                }
            }
            points.drain(kept..2 * neighbours);
        }
    }
}

impl AddAssign<Point> for Sum {
    fn add_assign(&mut self, point: Point) {
        if self.is_infinity() {
            *self = point.into();
            return;
        }
        let p = point.x * self.zz - self.x;
        let r = point.y * self.zzz - self.y;
        if is_zero(p) {
            // The point has the same x as the sum. So it equals the sum, which doubles, or is its opposite, which gives
            // infinity.
            *self = if is_zero(r) { self.doubled() } else { Self::EMPTY };
            return;
        }
        let pp = p.square();
        let (ppp, q) = (p * pp, self.x * pp);
        let x = r.square() - ppp - q.mul2();
        *self = Self { x, y: r * (q - x) - self.y * ppp, zz: self.zz * pp, zzz: self.zzz * ppp };
    }
}

impl Point {
    /// Negates the point if `is_negated`, without a branch, which would be mispredicted half of the time.
    pub(super) fn negated_if(mut self, is_negated: bool) -> Self {
        self.y.set_cond(&-self.y, u32::from(is_negated).wrapping_neg());
        self
    }

    /// Adds a point with another x; `inverse` is `1 / (other.x - self.x)`.
    fn plus(self, other: Self, inverse: FieldElement) -> Self {
        let slope = (other.y - self.y) * inverse;
        let x = slope.square() - self.x - other.x;
        Self { x, y: slope * (self.x - x) - self.y }
    }
}

fn is_zero(element: FieldElement) -> bool {
    element.iszero() != 0
}

/// The fewest pairs of points for which a round of [`add_neighbours`] saves time. A round needs one inversion, which
/// costs 130 multiplications.
const NEIGHBOURS_MIN: usize = 50;
/// The most rounds of [`add_neighbours`]; more save no time. The bound also ends the loop if pairs of points always
/// have the same x.
const ROUNDS_MAX: usize = 3;

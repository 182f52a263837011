/// Pictures that look like one kind, whatever their attributes say. A PNG file states no kind, and
/// a head for chests and knees together would take each chest for a sign of an effusion.
public struct PictureLook: Sendable {
  /// The places of the look's pictures among those that were divided, ascending.
  public let members: [Int]
  /// Embeddings that stand for the pictures: [anchor][768].
  private let anchors: [Float]
  /// The distance from an anchor within which a picture has this look.
  private let reach: Float

  private static let maximumAnchors = 512

  /// The look that no picture has.
  public static let none = PictureLook(members: [], anchors: [], reach: 0)

  /// Divides pictures into looks, the largest first. Two pictures have the same look if a chain of
  /// near pictures joins them. The time is linear in the number of pictures.
  ///
  /// - Parameters:
  ///   - spread: the scale of the encoder's distances.
  ///   - areOneKind: whether all pictures are known to be of one kind, and so get one look.
  public static func all(of pictures: [Embedding], spread: Double, areOneKind: Bool = false)
    -> [PictureLook]
  {
    let reach = 1.5 * Likeness.nothingAlikeFrom * Float(spread)
    let count = min(pictures.count, maximumAnchors)
    let chosen = (0..<count).map { pictures[$0 * pictures.count / count] }
    let anchors = Embedding.units(of: chosen)
    let looks = components(of: anchors, count: count, within: areOneKind ? .infinity : reach)
    var members: [Int: [Int]] = [:]
    for first in stride(from: 0, to: pictures.count, by: 1024) {
      let rows = Embedding.units(of: Array(pictures[first...].prefix(1024)))
      let cosines = Matrix.products(rows, anchors, inner: Embedding.count)
      for row in 0..<cosines.count / count {
        var nearest = 0
        for at in 1..<count where cosines[row * count + at] > cosines[row * count + nearest] {
          nearest = at
        }
        members[looks[nearest], default: []].append(first + row)
      }
    }
    return members.sorted { ($1.value.count, $0.key) < ($0.value.count, $1.key) }.map { look, own in
      PictureLook(
        members: own,
        anchors: Embedding.units(of: zip(chosen, looks).filter { $1 == look }.map(\.0)),
        reach: reach)
    }
  }

  /// Returns for each anchor the first anchor that a chain joins it with.
  private static func components(of anchors: [Float], count: Int, within reach: Float) -> [Int] {
    let cosines = Matrix.products(anchors, anchors, inner: Embedding.count)
    var looks = [Int](repeating: -1, count: count)
    for first in 0..<count where looks[first] < 0 {
      looks[first] = first
      var open = [first]
      while let one = open.popLast() {
        for other in 0..<count
        where looks[other] < 0 && 2 - 2 * cosines[one * count + other] <= reach {
          looks[other] = first
          open.append(other)
        }
      }
    }
    return looks
  }

  /// Returns the distance of a picture from the look. Returns nil if it has another look.
  public func distance(to picture: Embedding) -> Float? {
    let cosine = Matrix.products(picture.unit, anchors, inner: Embedding.count).max() ?? -1
    return 2 - 2 * cosine <= reach ? 2 - 2 * cosine : nil
  }
}

/// The descriptor of a query picture, with its appearance in several views: slightly rotated,
/// scaled, shifted or mirrored.
public struct DescriptorQuery: Sendable {
  /// The appearance in each view, as [view][48]. The first view is the unchanged picture.
  let views: [Int8]
  let content: [Int8]

  var viewCount: Int { views.count / Descriptor.appearanceBytes }

  /// The appearance (the first 48 descriptor values) of the two views of the query that are far
  /// apart: the unchanged picture, and then its mirror image. The rotated, scaled and shifted views
  /// are left out, because they are near the unchanged picture. A query that was made from a single
  /// descriptor has no mirror image.
  package var distantViews: [ArraySlice<Int8>] {
    let size = Descriptor.appearanceBytes
    return [views.prefix(size)] + (viewCount > 1 ? [views.suffix(size)] : [])
  }

  /// Four views that are far apart, the unchanged one first: [4][48].
  var coveringViews: [Int8] {
    let size = Descriptor.appearanceBytes
    let all = (0..<viewCount).map {
      Descriptor(appearance: views[$0 * size..<($0 + 1) * size], content: content)
    }
    var chosen = [all[0]]
    while chosen.count < 4 {
      let gaps = all.map { chosen.map($0.distance).min() ?? 0 }
      chosen.append(all[gaps.indices.max { gaps[$0] < gaps[$1] } ?? 0])
    }
    return chosen.flatMap { $0.values.prefix(size) }
  }

  /// The descriptor of the query's picture without rotation, scaling or shift.
  public var descriptor: Descriptor {
    Descriptor(appearance: views[..<Descriptor.appearanceBytes], content: content)
  }

  /// Creates a query from a picture. It computes the appearance part of the descriptor for the
  /// picture itself, and for slightly rotated, scaled, shifted and mirrored variants (views).
  ///
  /// - Parameters:
  ///   - canvas: the picture as 128 x 128 values from 0 to 1.
  ///   - content: the descriptor's last 16 values, from ``Descriptor/content(ofOutputs:)``.
  public init(canvas: [Float], content: [Int8]) {
    let map = ThumbnailMap.format
    self.content = content
    var views: [Int8] = []
    var length = 0.0
    let coarse = Thumbnail.reduced(canvas, to: Thumbnail.viewSide).map { Float($0) }
    for view in QueryView.all {
      let seen = views.isEmpty ? canvas : Thumbnail.changed(coarse, by: view)
      var projection = map.projected(Thumbnail.values(of: seen))
      let own = projection.reduce(0) { $0 + Double($1) * Double($1) }.squareRoot()
      // Resampling blurs a picture, and a blurred picture is close to many others. Scale all views
      // to the length of the original.
      if views.isEmpty { length = own }
      let factor = own > 0 ? Float(length / own) : 1
      for at in projection.indices { projection[at] *= factor }
      views += map.quantized(projection)
    }
    self.views = views
  }

  /// Creates a query from the result of `HashModel.description(of:)` for a picture. It also
  /// computes the appearance of rotated, scaled, shifted and mirrored variants of the picture.
  public init(_ description: PictureDescription) {
    self.init(
      canvas: description.canvas.fractions,
      content: Array(description.descriptor.values[Descriptor.appearanceBytes...]))
  }

  /// Returns the distance between the query and a stored descriptor: the least
  /// ``Descriptor/distance(to:)`` over the query picture and its rotated, scaled, shifted and
  /// mirrored variants.
  public func distance(to other: Descriptor) -> Int {
    (0..<viewCount).reduce(.max) { least, view in
      let first = view * Descriptor.appearanceBytes
      let seen = Descriptor(
        appearance: views[first..<first + Descriptor.appearanceBytes], content: content)
      return min(least, seen.distance(to: other))
    }
  }

  /// Creates a query without rotated or shifted views, for a picture of which only the descriptor
  /// is known.
  public init(_ descriptor: Descriptor) { self.init(descriptor, otherViews: []) }

  package init(_ descriptor: Descriptor, otherViews: [Descriptor]) {
    views = ([descriptor] + otherViews).flatMap { $0.values[..<Descriptor.appearanceBytes] }
    content = Array(descriptor.values[Descriptor.appearanceBytes...])
  }
}

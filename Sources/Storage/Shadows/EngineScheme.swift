import Base

/// The lengths that follow from the length of a secret and from r.
protocol ShadowLayout {
  var secretByteCount: Int { get }
  var bodyByteCount: Int { get }
  var shardByteCount: Int { get }
  /// The bytes that a split writes to its scratch.
  var scratchByteCount: Int { get }

  /// Throws `secretTooLarge`.
  init(secretByteCount: Int, threshold: Int) throws(ShadowError)
}

extension ShadowLayout {
  /// Cuts a range of the data into pieces, each within one data shard.
  func pieces(of range: Range<Int>) -> [ShardPiece] {
    var pieces: [ShardPiece] = []
    var at = range.lowerBound
    while at < range.upperBound {
      let (shard, offset) = at.quotientAndRemainder(dividingBy: shardByteCount)
      let count = min(shardByteCount - offset, range.upperBound - at)
      pieces.append(
        ShardPiece(
          start: at - range.lowerBound, shard: shard, offsetInShard: offset, byteCount: count))
      at += count
    }
    return pieces
  }
}

/// Consecutive bytes in one data shard.
struct ShardPiece {
  /// Relative to the start of the range.
  let start: Int
  let shard: Int
  let offsetInShard: Int
  let byteCount: Int
}

/// A scheme that consists of a layout and engines.
///
/// Everything else is the same for all schemes: the checks of arguments, tags and headers, and the
/// memory of the results.
protocol EngineScheme: ShadowScheme {
  associatedtype Layout: ShadowLayout
  /// The number of cores that one call may use.
  var coreCount: Int { get }

  func splitEngine(
    _ layout: Layout, secret: any RandomAccessBytes, scratch: any RandomAccessScratch,
    headers: [ShadowHeader], entropy: some Entropy
  ) -> any SplitEngine

  /// Restores the whole secret from r verified shadows.
  func join(
    _ shadows: [Shadow], _ layout: Layout, into secret: UnsafeMutableRawBufferPointer
  ) throws(ShadowError)

  /// `shadows` are r verified ones.
  func joinEngine(
    _ shadows: [StoredShadow], _ layout: Layout
  ) throws(ShadowError) -> any JoinEngine

  /// `indices` are those of r other shadows.
  func repairEngine(_ layout: Layout, lost: Int, indices: [Int]) -> any RepairEngine
}

extension EngineScheme {
  public func bodyByteCount(
    secretByteCount: Int, threshold: Int
  ) throws(ShadowError) -> Int {
    try layout(secretByteCount, threshold).bodyByteCount
  }

  public func scratchByteCount(
    secretByteCount: Int, threshold: Int
  ) throws(ShadowError) -> Int {
    try layout(secretByteCount, threshold).scratchByteCount
  }

  public func splitter(
    secret: any RandomAccessBytes, secretByteCount: Int, scratch: any RandomAccessScratch,
    threshold: Int, shadowCount: Int, imageID: ImageID, epoch: UInt32, entropy: some Entropy,
    tagKey: SecretBytes?
  ) throws(ShadowError) -> ShadowSplitter {
    let (layout, headers) = try prepare(secretByteCount, threshold, shadowCount, imageID, epoch)
    return ShadowSplitter(
      headers: headers, bodyByteCount: layout.bodyByteCount,
      engine: splitEngine(
        layout, secret: secret, scratch: scratch, headers: headers, entropy: entropy),
      coreCount: coreCount, tagKey: tagKey)
  }

  public func join(
    shadows: [Shadow], threshold: Int, expectedTags: ShadowTags
  ) throws(ShadowError) -> [UInt8] {
    let (chosen, layout) = try select(shadows, threshold, expectedTags)
    return try makeBytes(layout.secretByteCount) { secret throws(ShadowError) in
      try join(chosen, layout, into: secret)
    }
  }

  public func joiner(
    shadows: [StoredShadow], threshold: Int, expectedTags: ShadowTags
  ) throws(ShadowError) -> ShadowJoiner {
    let (chosen, layout) = try select(shadows, threshold, expectedTags)
    return ShadowJoiner(
      secretByteCount: layout.secretByteCount, engine: try joinEngine(chosen, layout),
      coreCount: coreCount)
  }

  public func repairer(
    lost: Int, headers: [ShadowHeader], threshold: Int, expectedTags: ShadowTags
  ) throws(ShadowError) -> ShadowRepairer {
    guard (1...255).contains(lost) else { throw .indexOutOfRange(lost) }
    try check(threshold, shadowCount: headers.count)
    let sources = try firstShadows(headers.filter { $0.index != lost }, need: threshold) { $0 }
    try checkHeaders(sources)
    let tags = try (sources.map(\.index) + [lost]).map { index throws(ShadowError) in
      try expectedTags.recorded(index)
    }
    let layout = try layout(sources[0].secretByteCount, threshold)
    return ShadowRepairer(
      lost: try sources[0].with(index: lost), sources: sources,
      bodyByteCount: layout.bodyByteCount,
      engine: repairEngine(layout, lost: lost, indices: sources.map(\.index)),
      expectedTags: tags, tagKey: expectedTags.key, coreCount: coreCount)
  }

  private func prepare(
    _ secretByteCount: Int, _ threshold: Int, _ shadowCount: Int, _ imageID: ImageID,
    _ epoch: UInt32
  ) throws(ShadowError) -> (Layout, [ShadowHeader]) {
    guard supports(threshold: threshold, shadowCount: shadowCount) else {
      throw .impossibleThreshold(threshold: threshold, shadowCount: shadowCount)
    }
    let layout = try layout(secretByteCount, threshold)
    let headers = try (1...shadowCount).map { index throws(ShadowError) in
      try ShadowHeader(
        format: format, index: index, epoch: epoch, imageID: imageID,
        secretByteCount: secretByteCount)
    }
    return (layout, headers)
  }

  private func layout(_ secretByteCount: Int, _ threshold: Int) throws(ShadowError) -> Layout {
    precondition(secretByteCount >= 0, "a secret of \(secretByteCount) bytes")
    try check(threshold, shadowCount: threshold + 1)
    return try Layout(secretByteCount: secretByteCount, threshold: threshold)
  }

  private func check(_ threshold: Int, shadowCount: Int) throws(ShadowError) {
    guard (2...BaiScheme.maximumThreshold).contains(threshold) else {
      throw .impossibleThreshold(threshold: threshold, shadowCount: shadowCount)
    }
  }

  /// Returns the first r shadows with different indices. Verifies their tags before anything else,
  /// then that they are of one image and epoch and have the right length.
  private func select<Part: HeadedShadow>(
    _ shadows: [Part], _ threshold: Int, _ expectedTags: ShadowTags
  ) throws(ShadowError) -> ([Part], Layout) {
    try check(threshold, shadowCount: shadows.count)
    let chosen = try firstShadows(shadows, need: threshold) { $0.header }
    let tags = try Part.tags(of: chosen, key: expectedTags.key, coreCount: coreCount)
    for (shadow, tag) in zip(chosen, tags) {
      let index = shadow.header.index
      let expected = try expectedTags.recorded(index)
      guard constantTimeEqual(tag, expected) else { throw .corruptShadow(index: index) }
    }
    try checkHeaders(chosen.map(\.header))
    let layout = try layout(chosen[0].header.secretByteCount, threshold)
    for shadow in chosen where shadow.bodyByteCount != layout.bodyByteCount {
      throw .malformedShadow(
        .wrongBodyLength(byteCount: shadow.bodyByteCount, expected: layout.bodyByteCount))
    }
    return (chosen, layout)
  }

  /// Counts an index once. Throws `notEnoughShadows`.
  private func firstShadows<Part>(
    _ shadows: [Part], need: Int, header: (Part) -> ShadowHeader
  ) throws(ShadowError) -> [Part] {
    var seen: Set<Int> = []
    let chosen = Array(shadows.filter { seen.insert(header($0).index).inserted }.prefix(need))
    guard chosen.count == need else { throw .notEnoughShadows(have: chosen.count, need: need) }
    return chosen
  }

  private func checkHeaders(_ headers: [ShadowHeader]) throws(ShadowError) {
    for header in headers {
      guard header.format == format else { throw .malformedShadow(.unknownFormat) }
      guard header.belongsWith(headers[0]) else { throw .inconsistentShadows(index: header.index) }
    }
  }
}

/// The properties of a shadow that its selection needs, wherever its body is.
protocol HeadedShadow {
  var header: ShadowHeader { get }
  var bodyByteCount: Int { get }

  /// Returns the tag of each shadow.
  static func tags(
    of shadows: [Self], key: SecretBytes, coreCount: Int
  ) throws(ShadowError) -> [[UInt8]]
}

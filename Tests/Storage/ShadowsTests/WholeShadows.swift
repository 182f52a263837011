import Base

@testable import Shadows

/// Collects the pieces of splits and repairs, so that tests can compare whole shadows.
extension ShadowScheme {
  func split(
    secret: [UInt8], threshold: Int, shadowCount: Int, imageID: ImageID, epoch: UInt32,
    entropy: some Entropy, tagKey: SecretBytes? = nil
  ) throws(ShadowError) -> [Shadow] {
    let room = try? scratchByteCount(secretByteCount: secret.count, threshold: threshold)
    let splitter = try splitter(
      secret: ArrayBytes(bytes: secret), secretByteCount: secret.count,
      scratch: MemoryBytes(byteCount: room ?? 0), threshold: threshold, shadowCount: shadowCount,
      imageID: imageID, epoch: epoch, entropy: entropy, tagKey: tagKey)
    var bodies = [[UInt8]](repeating: [], count: shadowCount)
    while let pieces = try splitter.next() {
      for index in bodies.indices { bodies[index] += pieces[index] }
    }
    let (headers, tags) = (splitter.headers, splitter.finish())
    guard let tagKey else { return zip(headers, bodies).map { Shadow(header: $0, body: $1) } }
    return bodies.indices.map {
      Shadow(header: headers[$0], body: bodies[$0], tag: tags[$0], key: tagKey)
    }
  }

  func repair(
    lost: Int, shadows: [Shadow], threshold: Int, expectedTags: ShadowTags
  ) throws(ShadowError) -> Shadow {
    let repairer = try repairer(
      lost: lost, headers: shadows.map(\.header), threshold: threshold, expectedTags: expectedTags)
    var body: [UInt8] = []
    while repairer.nextByteCount > 0 { body += try repairer.next(from: shadows) }
    try repairer.finish()
    return Shadow(header: repairer.header, body: body)
  }
}

extension MemoryBytes {
  /// Copies `bytes` and has room for `byteCount` bytes in total.
  convenience init(copying bytes: [UInt8], byteCount: Int = 0) {
    self.init(byteCount: max(bytes.count, byteCount))
    bytes.withUnsafeBytes { _ = try? write($0, at: 0) }
  }
}

import Base
import Foundation
import Synchronization
import TestScheduling
import Testing

@testable import Shadows

/// A split, join or repair in pieces gives the same bytes as one of whole arrays, in constant
/// memory.
@Suite(.computes) struct StreamingTests {
  static let names = ShadowSchemes.names
  /// Sizes near those of blocks, batches of blocks, and pieces of bodies and of the secret.
  static let sizes = [
    0, 1, 15, 16, 17, 511, 512, 513, 1023, 1024, 1025, 131_071, 131_072, 131_073, 393_216,
    524_287, 524_288, 524_289, 1_048_576, 1_048_577, 2_500_001,
  ]

  /// Splits from `source` through `scratch` or, by default, through new memory.
  func splitter(
    _ scheme: any ShadowScheme, _ source: any RandomAccessBytes, _ byteCount: Int,
    scratch: (any RandomAccessScratch)? = nil, _ threshold: Int = 3, _ shadowCount: Int = 5,
    _ entropy: some Entropy = SystemEntropy()
  ) throws -> ShadowSplitter {
    let scratchBytes = try scheme.scratchByteCount(secretByteCount: byteCount, threshold: threshold)
    return try scheme.splitter(
      secret: source, secretByteCount: byteCount,
      scratch: scratch ?? MemoryBytes(byteCount: scratchBytes), threshold: threshold,
      shadowCount: shadowCount, imageID: sequentialID, epoch: 3, entropy: entropy, tagKey: tagKey)
  }

  /// Returns all bodies and their tags.
  func collect(_ splitter: ShadowSplitter) throws -> ([Shadow], ShadowTags) {
    var bodies = splitter.headers.map { _ in [UInt8]() }
    while let pieces = try splitter.next() {
      #expect(Set(pieces.map(\.count)).count == 1)
      for (place, piece) in pieces.enumerated() { bodies[place] += piece }
    }
    #expect(splitter.position == splitter.bodyByteCount)
    let shadows = zip(splitter.headers, bodies).map { Shadow(header: $0, body: $1) }
    let tags = zip(shadows.map(\.index), splitter.finish())
    return (shadows, ShadowTags(key: tagKey, tags: Dictionary(uniqueKeysWithValues: tags)))
  }

  func join(_ joiner: ShadowJoiner) throws -> [UInt8] {
    var secret: [UInt8] = []
    while let piece = try joiner.next() { secret += piece }
    return secret
  }

  /// Returns the restored body, not yet verified.
  func run(_ repairer: ShadowRepairer, from shadows: [Shadow]) -> [UInt8] {
    var body: [UInt8] = []
    while repairer.nextByteCount > 0 {
      let range = repairer.position..<repairer.position + repairer.nextByteCount
      body += repairer.next(repairer.indices.map { Array(shadows[$0 - 1].body[range]) })
    }
    return body
  }

  func stored(_ shadows: some Sequence<Shadow>, inMemory: Bool) -> [StoredShadow] {
    shadows.map {
      StoredShadow(
        header: $0.header,
        body: inMemory ? MemoryBytes(copying: $0.body) : UnlentBytes(bytes: $0.body),
        bodyByteCount: $0.body.count)
    }
  }

  /// From equal seeds, Bai's scheme draws the same matrices in the same order, and Krawczyk's the
  /// same key.
  @Test(arguments: names, sizes) func equalsTheArrays(name: String, byteCount: Int) throws {
    let scheme = try scheme(name)
    let secret = SeededEntropy(seed: 31).bytes(byteCount)
    for (threshold, shadowCount) in [(2, 3), (3, 5), (6, 10)] {
      let expected = try scheme.split(secret, threshold, shadowCount, SeededEntropy(seed: 7))
      let scratchBytes = try scheme.scratchByteCount(
        secretByteCount: byteCount, threshold: threshold)
      // With the scratch in the memory of the secret and elsewhere; with lent and with copied
      // pieces.
      let inPlace = MemoryBytes(copying: secret, byteCount: scratchBytes)
      let forms: [(any RandomAccessBytes, (any RandomAccessScratch)?)] = [
        (inPlace, inPlace), (UnlentBytes(bytes: secret), nil),
      ]
      for (bytes, scratch) in forms {
        let (shadows, tags) = try collect(
          splitter(
            scheme, bytes, byteCount, scratch: scratch, threshold, shadowCount,
            SeededEntropy(seed: 7)))
        #expect(shadows == expected, "\(byteCount) bytes, (\(threshold), \(shadowCount))")
        for shadow in shadows { #expect(shadow.tag(tagKey) == tags[shadow.index]) }
        #expect(expected.allSatisfy { $0.tag(tagKey) == tags[$0.index] })
      }
    }
  }

  @Test(arguments: names, sizes) func joinsPieceByPiece(name: String, byteCount: Int) throws {
    let scheme = try scheme(name)
    let entropy = SeededEntropy(seed: 41 + UInt64(byteCount))
    let secret = entropy.bytes(byteCount)
    let shadows = try scheme.split(secret, 3, 5, entropy)
    let recorded = tags(of: shadows)
    for chosen in [[0, 1, 2], [4, 3, 2], [2, 4, 0]] {
      for inMemory in [true, false] {
        let joiner = try scheme.joiner(
          shadows: stored(chosen.map { shadows[$0] }, inMemory: inMemory), threshold: 3,
          expectedTags: recorded)
        #expect(joiner.secretByteCount == byteCount)
        #expect(try join(joiner) == secret, "\(byteCount) bytes, \(chosen)")
      }
    }
  }

  @Test(arguments: names, sizes) func repairsPieceByPiece(name: String, byteCount: Int) throws {
    let scheme = try scheme(name)
    let entropy = SeededEntropy(seed: 51 + UInt64(byteCount))
    let shadows = try scheme.split(entropy.bytes(byteCount), 3, 5, entropy)
    let recorded = tags(of: shadows)
    for lost in 1...5 {
      let repairer = try scheme.repairer(
        lost: lost, headers: shadows.reversed().map(\.header), threshold: 3,
        expectedTags: recorded)
      #expect(!repairer.indices.contains(lost))
      let body = run(repairer, from: shadows)
      try repairer.finish()
      #expect(Shadow(header: repairer.header, body: body) == shadows[lost - 1], "lost \(lost)")
    }
  }

  @Test(arguments: names) func randomSizesOnSeveralCores(name: String) throws {
    let seed = UInt64.random(in: 0...UInt64.max)
    let entropy = SeededEntropy(seed: seed)
    for _ in 0..<12 {
      let scheme = try scheme(name, cores: 1 + entropy.below(5))
      let threshold = 2 + entropy.below(7)
      let shadowCount = threshold + 1 + entropy.below(5)
      let secret = entropy.bytes(entropy.below(3_000_000))
      let (shadows, tags) = try collect(
        splitter(scheme, UnlentBytes(bytes: secret), secret.count, threshold, shadowCount, entropy))
      let chosen = entropy.subset(of: Array(0..<shadowCount), count: threshold)
        .map { shadows[$0] }
      let comment: Comment = "seed \(seed), \(secret.count) bytes, (\(threshold), \(shadowCount))"
      #expect(
        try scheme.join(shadows: chosen, threshold: threshold, expectedTags: tags) == secret,
        comment)
      let joiner = try scheme.joiner(
        shadows: stored(chosen, inMemory: false), threshold: threshold, expectedTags: tags)
      #expect(try join(joiner) == secret, comment)
    }
  }

  @Test(arguments: names) func alteredBodiesAreRefused(name: String) throws {
    let scheme = try scheme(name)
    let entropy = SeededEntropy(seed: 61)
    let shadows = try scheme.split(entropy.bytes(200_000), 3, 5, entropy)
    let recorded = tags(of: shadows)
    for place in [0, 40, shadows[0].body.count / 2, shadows[0].body.count - 1] {
      var body = shadows[1].body
      body[place] ^= 1
      var altered = shadows
      altered[1] = Shadow(header: shadows[1].header, body: body)
      #expect(throws: ShadowError.corruptShadow(index: 2)) {
        try scheme.joiner(
          shadows: stored(altered.prefix(3), inMemory: true), threshold: 3, expectedTags: recorded)
      }
      let repairer = try scheme.repairer(
        lost: 5, headers: altered.map(\.header), threshold: 3, expectedTags: recorded)
      _ = run(repairer, from: altered)
      #expect(throws: ShadowError.corruptShadow(index: 2)) { try repairer.finish() }
    }
    // Valid bodies, and a recorded tag of the lost one that belongs to no split.
    var wrong = recorded
    wrong[5] = [UInt8](repeating: 0, count: 16)
    let repairer = try scheme.repairer(
      lost: 5, headers: shadows.map(\.header), threshold: 3, expectedTags: wrong)
    _ = run(repairer, from: shadows)
    #expect(throws: ShadowError.contradictoryShadows) { try repairer.finish() }
  }

  @Test(arguments: names) func aRepairChecksItsArgumentsFirst(name: String) throws {
    let scheme = try scheme(name)
    let shadows = try scheme.split([1, 2, 3], 3, 5)
    let recorded = tags(of: shadows)
    func repairer(_ lost: Int, _ headers: [ShadowHeader], _ tags: ShadowTags) throws {
      _ = try scheme.repairer(lost: lost, headers: headers, threshold: 3, expectedTags: tags)
    }
    var partial = recorded
    partial[1] = nil
    let all = shadows.map(\.header)
    #expect(throws: ShadowError.indexOutOfRange(0)) { try repairer(0, all, recorded) }
    #expect(throws: ShadowError.notEnoughShadows(have: 2, need: 3)) {
      try repairer(1, Array(all.prefix(3)), recorded)
    }
    #expect(throws: ShadowError.missingTag(index: 1)) { try repairer(1, all, partial) }
    #expect(throws: ShadowError.inconsistentShadows(index: 3)) {
      let other = try ShadowHeader(
        format: scheme.format, index: 3, epoch: 4, imageID: sequentialID, secretByteCount: 3)
      try repairer(1, [all[1], other, all[3]], recorded)
    }
  }

  /// Bytes that must be copied, like those of a file.
  struct UnlentBytes: RandomAccessBytes {
    let bytes: [UInt8]

    func read(into buffer: UnsafeMutableRawBufferPointer, at offset: Int) {
      buffer.copyBytes(from: bytes[offset..<offset + buffer.count])
    }
  }

  /// Makes its bytes when they are read, and fails from some offset on.
  struct Pattern: RandomAccessBytes {
    var byteCount: Int
    var lostFrom = Int.max

    func read(
      into buffer: UnsafeMutableRawBufferPointer, at offset: Int
    ) throws(ShadowError) {
      precondition(offset >= 0 && offset + buffer.count <= byteCount)
      if offset + buffer.count > lostFrom { throw .storageEnded(offset: lostFrom) }
      // The bytes differ in each page of the secret. Making each byte separately would take most of
      // the test's time.
      var start = 0
      while start < buffer.count {
        let (page, inside) = (offset + start).quotientAndRemainder(dividingBy: 4096)
        let end = min(start + 4096 - inside, buffer.count)
        UnsafeMutableRawBufferPointer(rebasing: buffer[start..<end])
          .initializeMemory(as: UInt8.self, repeating: UInt8(truncatingIfNeeded: page &* 97))
        start = end
      }
    }
  }

  @Test(arguments: names, [1, 3]) func aLostSourceEndsTheSplit(name: String, cores: Int) throws {
    let scheme = try scheme(name, cores: cores)
    for lostFrom in [0, 100_000, 3_999_999] {
      let byteCount = 4_000_000
      let splitter = try splitter(
        scheme, Pattern(byteCount: byteCount, lostFrom: lostFrom), byteCount)
      for _ in 0..<2 {
        #expect(throws: ShadowError.storageEnded(offset: lostFrom)) {
          while try splitter.next() != nil {}
        }
      }
      #expect(splitter.position < splitter.bodyByteCount)
    }
  }

  /// Splits a large secret, made as it is read, through files. No piece is ever larger than the
  /// window.
  ///
  /// `sfmedir-lab bench shadows --stream` measures the memory of a whole process.
  @Test(arguments: names) func constantMemory(name: String) throws {
    let scheme = try scheme(name)
    let byteCount = 12 << 20 | 5
    let folder = FileManager.default.temporaryDirectory.path + "/stream-\(UUID().uuidString)"
    try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: folder) }
    let disk = SystemDisk()
    func file(_ name: String) throws -> FileBytes {
      FileBytes(try disk.open("\(folder)/\(name)", mode: .createNew))
    }
    let splitter = try splitter(
      scheme, Pattern(byteCount: byteCount), byteCount, scratch: try file("scratch"))
    #expect(splitter.heldByteCount == 5 * ShadowSplitter.pieceBytes)
    let bodies = try (1...5).map { try file("body-\($0)") }
    var largest = 0
    while true {
      let position = splitter.position
      guard let pieces = try splitter.next() else { break }
      for (body, piece) in zip(bodies, pieces) {
        try piece.withUnsafeBytes { try body.write($0, at: position) }
      }
      largest = max(largest, pieces.reduce(0) { $0 + $1.count })
    }
    #expect(largest <= splitter.heldByteCount)
    let tags = ShadowTags(
      key: tagKey, tags: Dictionary(uniqueKeysWithValues: zip(1...5, splitter.finish())))
    let shadows = zip(splitter.headers, bodies).map {
      StoredShadow(header: $0, body: $1, bodyByteCount: splitter.bodyByteCount)
    }
    let joiner = try scheme.joiner(
      shadows: Array(shadows.suffix(3)), threshold: 3, expectedTags: tags)
    var expected = [UInt8](repeating: 0, count: ShadowJoiner.pieceBytes)
    while true {
      let position = joiner.position
      guard let piece = try joiner.next() else { break }
      #expect(piece.count <= ShadowJoiner.pieceBytes)
      try expected.withUnsafeMutableBytes {
        try Pattern(byteCount: byteCount).read(
          into: UnsafeMutableRawBufferPointer(rebasing: $0[..<piece.count]), at: position)
      }
      let isRight = piece == Array(expected[..<piece.count])
      #expect(isRight, "at \(position)")
    }
    #expect(joiner.position == byteCount)
    let repairer = try scheme.repairer(
      lost: 1, headers: splitter.headers, threshold: 3, expectedTags: tags)
    while repairer.nextByteCount > 0 {
      let count = repairer.nextByteCount
      #expect(count <= ShadowRepairer.pieceBytes)
      let pieces = try repairer.indices.map { index in
        var piece = [UInt8](repeating: 0, count: count)
        try piece.withUnsafeMutableBytes {
          try bodies[index - 1].read(into: $0, at: repairer.position)
        }
        return piece
      }
      _ = repairer.next(pieces)
    }
    try repairer.finish()
  }
}

/// Compares tags computed piece by piece with those of whole shadows.
@Suite(.computes) struct TagTests {
  /// A GMAC is the tag of AES-256-GCM for an empty text. It covers the header.
  @Test func aTagIsThatOfAnEmptyGCMText() throws {
    let header = try ShadowHeader(index: 3, epoch: 1, imageID: sequentialID, secretByteCount: 9)
    let shadow = Shadow(header: header, body: [1, 2, 3])
    let nonce = [UInt8](repeating: 0, count: 11) + [3]
    let expected = tagKey.withBytes {
      AES256GCM.seal([], key: $0, nonce: nonce, authenticating: header.bytes + [1, 2, 3])
    }
    #expect(shadow.tag(tagKey) == expected)
    // A tag that is kept for one key is not used for another.
    let other = SecretBytes([UInt8](1..<33))
    #expect(shadow.tagged(tagKey).tag(other) == shadow.tag(other))
    #expect(shadow.tag(other) != expected)
  }

  @Test func piecesHaveTheTagOfTheWhole() throws {
    let entropy = SeededEntropy(seed: 81)
    for byteCount in Array(0...130) + [4095, 4096, 4097, 100_000] {
      for count in [1, 2, 3, 5] {
        let shadows = try (1...count).map {
          Shadow(
            header: try ShadowHeader(
              index: $0, epoch: 1, imageID: sequentialID, secretByteCount: byteCount),
            body: entropy.bytes(byteCount))
        }
        let expected = shadows.map { $0.tag(tagKey) }
        #expect(
          Shadow.tags(of: shadows, key: tagKey, coreCount: 1) == expected, "\(byteCount) bytes")
        let tagger = ShadowTagger(shadows.map(\.header), key: tagKey)
        var position = 0
        while position < byteCount {
          let step = min(1 + entropy.below(200), byteCount - position)
          withBodies(shadows) { bodies in
            tagger.update(
              bodies.map { $0 + position }, byteCount: step, coreCount: 1 + entropy.below(3))
          }
          position += step
        }
        #expect(tagger.finalize() == expected, "\(byteCount) bytes, \(count) messages")
      }
    }
  }
}

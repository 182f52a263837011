import Base

/// A piece of one shadow of an encrypted object: its bytes for a range of consecutive stripes.
/// Invariant: the MACs in these bytes are valid.
public struct Shadow: Equatable, Sendable {
  /// The number of the shadow among the s shadows of its object, from 1 to 255.
  public let index: Int
  public let stripes: Range<Int>
  /// The bytes that a slave stores for these stripes: for each stripe, this shadow's share of it,
  /// followed by a MAC.
  public let body: [UInt8]

  fileprivate init(index: Int, stripes: Range<Int>, body: [UInt8]) {
    self.index = index
    self.stripes = stripes
    self.body = body
  }
}

/// Splits stripes of one encrypted object (the secret) into shadows, and verifies, joins and
/// repairs those (docs/formats/shadow.md).
///
/// All methods take time in proportion to the stripes, which must not be empty.
public struct ShadowCodec: Sendable {
  public static let macKeyBytes = AES256GCM.keyBytes

  public let layout: StripeLayout
  private let objectID: ObjectID
  private let macKey: SecretBytes
  /// What each MAC covers besides its share.
  private let header: [UInt8]

  /// Creates the codec for the shadows of one object.
  ///
  /// - Parameters:
  ///   - layout: the positions of the object's stripes, and its threshold r.
  ///   - objectID: the object, to which the MACs bind the shadows.
  ///   - epoch: the number of the attempt to upload the object. The MACs cover it too.
  ///   - macKey: the key of the shadows' MACs; random, and used for this set of shadows only.
  public init(_ layout: StripeLayout, objectID: ObjectID, epoch: UInt32, macKey: SecretBytes) {
    self.layout = layout
    self.objectID = objectID
    self.macKey = macKey
    var header = objectID.bytes
    header.append(bigEndian: epoch)
    header.append(bigEndian: UInt64(layout.secretByteCount))
    self.header = header
  }

  /// Splits consecutive stripes of the encrypted object, and returns these stripes of each of the
  /// shadows 1 to s. Split each stripe once: a second split would repeat the nonces of its MACs.
  ///
  /// - Parameter bytes: the bytes of the encrypted object in these stripes.
  public func split(
    _ bytes: ArraySlice<UInt8>, stripes: Range<Int>, shadowCount: Int, entropy: any Entropy
  ) -> [Shadow] {
    precondition(
      bytes.count == layout.secretRange(of: stripes).count
        && shadowCount > layout.threshold && shadowCount <= 255,
      "\(bytes.count) bytes for stripes \(stripes) and \(shadowCount) shadows")
    let count = layout.bodyRange(of: stripes).count
    let bodies = makeBodies(count: shadowCount, byteCount: count) { bodies in
      bytes.withUnsafeBytes { secret in
        for place in places(of: stripes) {
          let shares = bodies.map { $0 + place.share.lowerBound }
          layout.scheme.split(
            UnsafeRawBufferPointer(rebasing: secret[place.secret]), of: objectID,
            threshold: layout.threshold, into: shares, entropy: entropy)
          for (index, share) in zip(1..., shares) { appendMAC(to: share, index, place) }
        }
      }
    }
    return zip(1..., bodies).map { Shadow(index: $0, stripes: stripes, body: $1) }
  }

  /// Checks the length and the MACs of bytes from a slave. Returns them as a ``Shadow``, or nil
  /// unless they are exactly these stripes of the shadow with this index.
  public func verify(_ body: [UInt8], index: Int, stripes: Range<Int>) -> Shadow? {
    guard (1...255).contains(index), body.count == layout.bodyRange(of: stripes).count else {
      return nil
    }
    guard validity(of: body, index, stripes).allSatisfy({ $0 }) else { return nil }
    return Shadow(index: index, stripes: stripes, body: body)
  }

  /// Checks bytes from a slave stripe by stripe, and returns the pieces whose MACs are valid, in
  /// order. Returns none if the length is wrong.
  public func goodPieces(of body: [UInt8], index: Int, stripes: Range<Int>) -> [Shadow] {
    guard (1...255).contains(index), body.count == layout.bodyRange(of: stripes).count else {
      return []
    }
    let isValid = validity(of: body, index, stripes)
    let unverified = Shadow(index: index, stripes: stripes, body: body)
    return isValid.split(separator: false).map { run in
      cut(unverified, to: stripes.dropFirst(run.startIndex).prefix(run.count))
    }
  }

  private func validity(of body: [UInt8], _ index: Int, _ stripes: Range<Int>) -> [Bool] {
    withArrays([body]) { start in
      places(of: stripes).map { place in
        let stored = Array(body[place.share.upperBound...].prefix(AES256GCM.macBytes))
        return constantTimeEqual(mac(of: start[0] + place.share.lowerBound, index, place), stored)
      }
    }
  }

  /// Returns some of the stripes of a piece.
  private func cut(_ piece: Shadow, to stripes: Range<Int>) -> Shadow {
    if stripes == piece.stripes { return piece }
    let start = layout.bodyRange(of: piece.stripes).lowerBound
    let range = layout.bodyRange(of: stripes)
    return Shadow(
      index: piece.index, stripes: stripes,
      body: Array(piece.body[range.lowerBound - start..<range.upperBound - start]))
  }

  /// Returns the pieces that are good in a run of the shares' coverage, cut to these stripes.
  private func pieces(of shares: StripeShares, in stripes: Range<Int>) -> [Shadow] {
    shares.pieces.filter { $0.stripes.overlaps(stripes) }.map { cut($0, to: stripes) }
  }

  /// Joins each stripe from the shadows that are good in it, and returns the bytes of the encrypted
  /// object. Throws if a stripe is lost.
  ///
  /// - Parameter stripes: some of the shares' stripes, or nil for all.
  public func join(_ shares: StripeShares, in stripes: Range<Int>? = nil) throws(ShadowError)
    -> [UInt8]
  {
    let wanted = stripes ?? shares.stripes
    var secret: [UInt8] = []
    for run in shares.coverage.runs where run.stripes.overlaps(wanted) {
      let bytes = try join(pieces(of: shares, in: run.stripes.clamped(to: wanted)))
      if secret.isEmpty { secret = bytes } else { secret += bytes }
    }
    return secret
  }

  /// Returns the bytes of one shadow for the shares' stripes. It keeps that shadow's good stripes,
  /// and restores each other stripe from the shadows that are good in it.
  ///
  /// - Parameter mayBeHole: whether a lost stripe may be filled with zeros, which no MAC matches.
  ///   Any other lost stripe makes the call throw.
  public func mend(_ index: Int, from shares: StripeShares, mayBeHole: (Int) -> Bool)
    throws(ShadowError) -> [UInt8]
  {
    var body: [UInt8] = []
    for run in shares.coverage.runs {
      let good = pieces(of: shares, in: run.stripes)
      if let own = good.first(where: { $0.index == index }) {
        body += own.body
      } else if run.isLost, run.stripes.allSatisfy(mayBeHole) {
        body += repeatElement(0, count: layout.bodyRange(of: run.stripes).count)
      } else {
        body += try repair(index, from: good).body
      }
    }
    return body
  }

  /// Joins pieces of shadows, and returns the bytes of the encrypted object in their stripes. Uses
  /// the first r pieces with different indices, which must cover the same stripes. Throws if there
  /// are fewer, or if they contradict each other.
  public func join(_ shadows: [Shadow]) throws(ShadowError) -> [UInt8] {
    let (bodies, indices, stripes) = try choose(shadows)
    let secret = makeBytes(layout.secretRange(of: stripes).count) { secret in
      withArrays(bodies) { bodies in
        places(of: stripes).allSatisfy { place in
          return layout.scheme.join(
            bodies.map { $0 + place.share.lowerBound }, indices: indices, of: objectID,
            into: UnsafeMutableRawBufferPointer(rebasing: secret[place.secret]))
        }
      }
    }
    guard let secret else { throw .contradictoryShadows }
    return secret
  }

  /// Restores stripes of the shadow with the index `lost` from the same stripes of r other shadows,
  /// byte for byte and without restoring the encrypted object.
  public func repair(_ lost: Int, from shadows: [Shadow]) throws(ShadowError) -> Shadow {
    guard (1...255).contains(lost) else { throw .contradictoryShadows }
    let (bodies, indices, stripes) = try choose(shadows.filter { $0.index != lost })
    let body = makeBytes(bodies[0].count) { body in
      withArrays(bodies) { bodies in
        places(of: stripes).allSatisfy { place in
          let share = body.assumingMemoryBound(to: UInt8.self).baseAddress! + place.share.lowerBound
          defer { appendMAC(to: share, lost, place) }
          return layout.scheme.repair(
            lost, from: bodies.map { $0 + place.share.lowerBound }, indices: indices,
            stripeByteCount: place.secret.count, into: share)
        }
      }
    }
    guard let body else { throw .contradictoryShadows }
    return Shadow(index: lost, stripes: stripes, body: body)
  }

  private func choose(_ shadows: [Shadow]) throws(ShadowError)
    -> (bodies: [[UInt8]], indices: [Int], stripes: Range<Int>)
  {
    var seen: Set<Int> = []
    let chosen = shadows.filter { seen.insert($0.index).inserted }.prefix(layout.threshold)
    guard chosen.count == layout.threshold else {
      throw .notEnoughShadows(have: chosen.count, need: layout.threshold)
    }
    let stripes = chosen[0].stripes
    let count = layout.bodyRange(of: stripes).count
    guard chosen.allSatisfy({ $0.stripes == stripes && $0.body.count == count }) else {
      throw .contradictoryShadows
    }
    return (chosen.map(\.body), chosen.map(\.index), stripes)
  }

  /// A stripe, with offsets from the first of the given stripes.
  private struct Place {
    let number: Int
    let secret: Range<Int>
    let share: Range<Int>

  }

  private func places(of stripes: Range<Int>) -> [Place] {
    let secretStart = layout.secretRange(of: stripes).lowerBound
    let bodyStart = layout.bodyRange(of: stripes).lowerBound
    return stripes.map { number in
      let secret = layout.secretRange(of: number..<number + 1)
      let share = layout.bodyRange(of: number..<number + 1).dropLast(AES256GCM.macBytes)
      return Place(
        number: number, secret: secret.lowerBound - secretStart..<secret.upperBound - secretStart,
        share: share.lowerBound - bodyStart..<share.upperBound - bodyStart)
    }
  }

  private func mac(of share: UnsafePointer<UInt8>, _ index: Int, _ place: Place) -> [UInt8] {
    var nonce: [UInt8] = []
    nonce.append(bigEndian: UInt64(place.number))
    nonce.append(bigEndian: UInt32(index))
    let code = macKey.withBytes { GMAC(key: $0, nonce: nonce) }
    header.withUnsafeBytes { code.update($0) }
    code.update(UnsafeRawBufferPointer(start: share, count: place.share.count))
    return code.finalize()
  }

  private func appendMAC(to share: UnsafeMutablePointer<UInt8>, _ index: Int, _ place: Place) {
    (share + place.share.count).update(
      from: mac(of: share, index, place), count: AES256GCM.macBytes)
  }
}

import Base
import Foundation
import Shadows
import Simulator
import TestScheduling
import Testing

@testable import Federation

/// Compares with the numbers of the reference program.
@Suite(.computes) struct SumVectorTests {
  private let vectors: JSONValue

  init() throws {
    let file = try #require(
      Bundle.module.url(
        forResource: "secagg_vectors", withExtension: "json", subdirectory: "Resources"))
    vectors = try JSONValue(parsing: [UInt8](Data(contentsOf: file)))
  }

  @Test func thresholdsAndFractionBitsAgree() throws {
    for (count, threshold) in vectors.at("threshold").numbered {
      #expect(Roster.threshold(of: count) == threshold.int)
    }
    for (count, bits) in vectors.at("fraction_bits_for_norm_32").numbered {
      #expect(try Session(count).round.order.fractionBits == bits.int)
    }
    // 4 * 32 is a power of two.
    #expect(try Session(4).round.order.fractionBits == 23)
  }

  @Test func sharesAndMasksAgree() {
    let shamir = vectors.at("shamir")
    let mask = vectors.at("mask")
    let shares = KeySharing.split(
      shamir.at("secret").raw, threshold: 3, shadowCount: 5, entropy: LabelledEntropy("shamir"))
    #expect(shares == shamir.at("shares").list.map(\.raw))
    var stream = [UInt8](repeating: 0, count: 4 * 1_182_000)
    stream.add(masks: [Mask(seed: WipedBytes(mask.at("seed").raw), isNegative: false)])
    #expect(Array(stream.prefix(16)) == mask.at("first_words").vector)
    #expect(Array(stream.suffix(4)) == JSONValue.array([mask.at("word_1181999")]).vector)
  }

  @Test func tiesRoundToEvenAndTheLastStatisticsAgree() throws {
    let ties = vectors.at("ties")
    let order = try Order(bytes: ties.at("order_bytes").raw)
    let statistics = RoundStatistics(
      weight: 1000, steps: 31, loss: -1.25, clean: .init(queries: 10, sum: 7.5),
      attacked: .init(queries: 8, sum: 2.25), pictures: [400, 600])
    let encoded = try order.encode(ties.at("update").floats, statistics: statistics.words)
    #expect(encoded.bytes == ties.at("values").vector)
  }

  @Test(arguments: [0, 1]) func aSessionAgrees(index: Int) throws {
    let record = vectors.at("sessions").list[index]
    let participants = record.at("participants").list
    let session = try begin(record)
    let order = session.round.order
    let roster = try Roster(bytes: record.at("roster").raw, order: order)
    #expect(roster.digest == record.at("roster_digest").raw)
    func send(_ site: Int, _ kind: SumMessage.Kind, _ body: [UInt8]) throws {
      let bytes = SumMessage.bytes(kind, order: order, session: 1, body: body)
      try session.step(.message(from: roster.entries[site].name, bytes))
    }
    // Signatures and seals are random, so the recorded ones take the place of the participants'
    // own.
    for (site, entry) in roster.entries.enumerated() {
      #expect(try session.ask(site, .join).starts(with: entry.kemKey))
      try send(site, .join, entry.join)
    }
    for (site, participant) in participants.enumerated() {
      let body = try session.ask(site, .share, roster.bytes)
      let own = try Dealing(body, dealer: site + 1, roster: roster)
      #expect(own.commitments == participant.at("commitments").raw)
      #expect(own.deliveries.map(\.digests) == participant.at("share_digests").list.map(\.raw))
      let deliveries = zip(own.deliveries, participants).map {
        let recorded = $1.at("letters").numbered[site + 1]?.raw
        return Dealing.Delivery(digests: $0.digests, message: recorded ?? $0.message)
      }
      try send(site, .share, Dealing(commitments: own.commitments, deliveries: deliveries).bytes)
    }
    var total = [UInt8](repeating: 0, count: order.vectorBytes)
    for (site, participant) in participants.enumerated() where participant.at("masked") != .null {
      let seed = participant.at("seeds").at("\(site + 1) \(site + 1)").raw
      let secrets = [participant.at("values").vector, participant.at("kem_seed").raw, seed]
      func saved() -> Int {
        secrets.count { Data(session.participants[site].bytes).range(of: Data($0)) != nil }
      }
      #expect(saved() == 3)
      let request = try #require(session.round.request(for: roster.entries[site].name))
      let masked = try session.ask(site, .upload, Array(request.dropFirst(37)))
      #expect(masked == participant.at("masked").raw && saved() == 0)
      try send(site, .upload, masked)
      total.add(words: secrets[0][...])
    }
    try session.step(.expired(.init(limit: .upload, session: 1)))
    let signatures = record.at("signatures").numbered.mapValues(\.raw)
    for (number, signature) in signatures { try send(number - 1, .agree, signature) }
    for (number, shares) in record.at("opened").numbered {
      let body = opening(UInt64(record.at("counted").int), signatures)
      #expect(try session.ask(number - 1, .open, body) == shares.raw)
      try send(number - 1, .open, shares.raw)
    }
    let mean = record.at("mean").list.map { Double(bitPattern: UInt64($0.word, radix: 16)!) }
    #expect(try order.decode(total, participants: signatures.count) == mean)
    #expect(session.aggregate?.mean == mean.map { Float($0) })
    #expect(session.aggregate?.statisticSums == record.at("statistic_sums").words)
  }

  private func begin(_ record: JSONValue) throws -> Session {
    let participants = record.at("participants").list
    let fields = record.at("order")
    let order = try Order(
      mode: .secure, minimumParticipants: 3, invited: participants.count,
      campaign: CampaignID(prefixOf: fields.at("campaign").raw),
      round: 1, parameters: 6, statistics: 8, weightCap: 2000, normBound: 32,
      modelDigest: fields.at("model_digest").raw, termsDigest: fields.at("terms_digest").raw)
    #expect(order.bytes == record.at("order_bytes").raw)
    let keys = Dictionary(
      uniqueKeysWithValues: participants.map { ($0.at("name").word, $0.at("node_key").raw) })
    let consent = Consent(
      campaign: order.campaign, termsDigest: order.termsDigest, mode: .secure,
      minimumParticipants: 3,
      weightCap: 2000, participants: keys)
    let session = try Session(participants.count)
    session.round = try Round(order: order, invited: keys, aggregation: .secure, mayRollBack: false)
    for (site, participant) in participants.enumerated() {
      let entropy = LabelledEntropy(participant.at("random").word)
      let drawn = entropy.bytes(32)
      var scalar = zip([0] + drawn, drawn).map { (high: UInt8, low: UInt8) in high << 7 | low >> 1 }
      scalar[31] |= 1
      session.sites.contexts[site] = .init(
        name: participant.at("name").word, nodeSecret: SecretBytes(scalar), consent: consent,
        entropy: entropy)
      session.participants[site] = SumParticipant()
      try session.step(site, .order(order))
      try session.step(
        site,
        .trained(
          update: participant.at("update").floats, statistics: participant.at("statistics").words))
    }
    return session
  }
}

/// SHA-256(label, 0), SHA-256(label, 1), ... All draws of the protocol are whole blocks.
private struct LabelledEntropy: Entropy {
  let label: String
  let blocks = Locked<UInt32>(0)

  init(_ label: String) { self.label = label }

  func fill(_ buffer: UnsafeMutableRawBufferPointer) {
    for start in stride(from: 0, to: buffer.count, by: 32) {
      var text = Array(label.utf8)
      blocks.withLock {
        text.append(bigEndian: $0)
        $0 += 1
      }
      buffer[start..<start + 32].copyBytes(from: sha256(text))
    }
  }
}

extension JSONValue {
  private var fields: JSONObject { if case .object(let object) = self { object } else { [:] } }
  fileprivate var list: [JSONValue] { if case .array(let list) = self { list } else { [] } }
  fileprivate var word: String { if case .string(let text) = self { text } else { "" } }
  fileprivate var int: Int { if case .integer(let value) = self { Int(value) } else { -1 } }
  /// The bytes of a hexadecimal string, or of a list of them.
  fileprivate var raw: [UInt8] { [UInt8](hex: word)! + list.flatMap(\.raw) }
  fileprivate var words: [UInt32] { list.map { UInt32($0.int) } }
  fileprivate var vector: [UInt8] { words.withUnsafeBytes { Array($0) } }
  fileprivate var floats: [Float] { list.map { Float(bitPattern: UInt32($0.word, radix: 16)!) } }
  fileprivate var numbered: [Int: JSONValue] {
    Dictionary(uniqueKeysWithValues: fields.members.map { (Int($0.key)!, $0.value) })
  }

  fileprivate func at(_ key: String) -> JSONValue { fields[key] ?? .null }
}

import Base
import Campaigns
import Cases
import ClusterClient
import DeepHash
import Enrollment
import Federation
import Foundation
import ImageCipher
import ImageEncoder
import Keys
import Messages
import RPC
import Shadows
import Similarity
import SiteMessages

@testable import Audit
@testable import ImagePipeline

/// The fuzz target "formats": files and messages of people, other sites and clouds. The first byte
/// of an input selects the format.
final class FormatFuzz {
  typealias Format = (seed: [UInt8], parse: ([UInt8]) throws -> Any?)

  private let formats: [Format]

  init() throws {
    let groups: [[Format]] = try [
      Self.texts(), Self.models(), Self.trust(), Self.shared(), Self.records(), Self.blocks(),
      Self.configurations(), Self.reports(), Self.requests(), Self.answers(), Self.logins(),
      Self.recovery(), Self.segments(),
    ]
    formats = Array(groups.joined())
  }

  var seeds: [[UInt8]] { formats.enumerated().map { [UInt8($0)] + $1.seed } }

  /// Returns whether the parser accepted the input. Traps if a round trip changes it.
  func accepts(_ input: [UInt8]) -> Bool {
    guard let index = input.first.map(Int.init), index < formats.count else { return false }
    return (try? formats[index].parse(Array(input.dropFirst()))) != nil
  }

  static func text(_ seed: String, _ parse: @escaping ([UInt8]) throws -> Any?) -> Format {
    (Array(seed.utf8), parse)
  }

  private static func texts() -> [Format] {
    let terms = """
      {"name": "t", "purpose": "p", "contact": "c", "ends": "2099-12-31", "code_space": "space",
       "classes": [{"name": "a", "number": 5}, {"name": "b", "number": 2}], "input_side": 32,
       "network": {"depths": [1, 1, 1, 1], "dims": [4, 4, 8, 8]}, "begins_with": 3, "bits": 16,
       "stages": [{"name": "adversarial", "rounds": 1, "local_epochs": 1, "batch": 4}],
       "aggregation": "secure", "weight_cap": 9, "model_goes_to": "anybody", "hours": 1}
      """
    let labels = "accession,diagnosis,diagnosis_date\r\nA1,\"a, \"\"b\"\"\",2024-03-05\n"
    return [
      text(#"{"a": [1, -2.5e3, true, null], "b": "\u00e4\ud83d\ude00\n"}"#) {
        let written = try JSONValue(parsing: $0).text
        precondition((try? JSONValue(parsing: written)) != nil, "cannot read \(written)")
        return written
      },
      text(#"{"action": "a", "sequence": 7}"#) { try AuditEntry(json: JSONValue(parsing: $0)) },
      text(labels) { try LabelFile($0, path: "labels.csv").rows },
      text(terms) { try CampaignTerms(parsing: $0) },
    ]
  }

  private static func models() throws -> [Format] {
    let sizes = try NetworkConfiguration(
      channels: 1, depths: [1, 1, 1, 1], dims: [1, 1, 2, 2], bits: 8)
    let values = [Float](repeating: 0.5, count: ParameterLayout(sizes).parameterCount)
    let network = try HashNetwork(configuration: sizes, parameters: values)
    let facts =
      #"{"key":"k","campaign":"c","encoder":"e","pictures":9,"queries":3,"values":["a","b"]}"#
    var head = SafetensorsWriter(metadata: ["head": facts])
    let shapes = [
      "weights": [2, Embedding.count], "means": [2, Embedding.count], "figures": [4],
      "intercepts": [2],
    ]
    for (name, shape) in shapes.sorted(by: { $0.key < $1.key }) {
      let values = (0..<shape.reduce(1, *)).map { Float($0 % 7) / 100 }
      head.add(Tensor(shape: shape, elements: values), named: name, precision: .half)
    }
    let named = #"{"campaign":"c","encoder":"e","kind":"k","names":["a"],"words":[""],"sites":[]}"#
    var findings = SafetensorsWriter(metadata: ["findings": named])
    let weights = [Float](repeating: 0.5, count: Embedding.count)
    findings.add(Tensor(shape: [1, Embedding.count], elements: weights), named: "weights")
    let encoder = """
      {"model_type": "dinov2", "hidden_size": 32, "num_attention_heads": 2, "mlp_ratio": 1,
       "num_hidden_layers": 1, "patch_size": 28, "image_size": 224, "layer_norm_eps": 1e-6}
      """
    return [
      (try network.safetensors(), { try HashNetwork(safetensors: $0) }),
      (try head.encoded(), { try PooledHead(file: $0) }),
      (try findings.encoded(), { try PooledFindings(file: $0) }),
      text(encoder) {
        guard case .object(let keys) = try JSONValue(parsing: $0) else { return nil }
        return try EncoderConfiguration(keys).shapes
      },
    ]
  }

  private static func trust() throws -> [Format] {
    let key = SigningKey()
    let authority = try Certificate.authority(
      key, organization: "a", name: "b", from: .earliest, to: Timestamp(milliseconds: 9000))
    // After the first signature: otherwise OpenSSL puts its generator into the memory for secrets,
    // which the leak checker does not search.
    let secret = SecretBytes(Array(0..<32))
    guard let identity = Identity(cluster: "a", role: .master, node: "b") else {
      fatalError("the names are valid")
    }
    let join = JoinFile(identity: identity, token: secret, authorityPEM: authority.pem)
    var tip = ChainTip.empty
    let journal = (0..<2).flatMap { _ in AuditSegment.encode(AuditEntry(), after: &tip) }
    let keyID = KeyID(KeyName(KeyKind(rawValue: 1), scope: "a"), 1)
    return [
      (join.encoded(), { try JoinFile.parse($0) }),
      (CertificateRequest.der(for: identity, key: key), { try CertificateRequest(der: $0) }),
      (KeyBundle.encode([keyID: secret], rest: [1]), { KeyBundle.decode($0) }),
      (
        journal,
        {
          var verifier = ChainVerifier()
          verifier.add(AuditSegment(number: 1, bytes: $0))
          return verifier.findings.count < verifier.entries ? verifier : nil
        }
      ),
    ]
  }

  private static func shared() throws -> [Format] {
    let digest = sha256([])
    let key = SecretBytes(Array(0..<32))
    let order = try Order(
      mode: .secure, minimumParticipants: 3, invited: 3,
      campaign: CampaignID(prefixOf: Array(0..<16)), round: 1,
      parameters: 4, statistics: 64, weightCap: 9, normBound: 1, modelDigest: digest,
      termsDigest: digest)
    let entries = ["a", "b", "c"].map {
      Roster.Entry(
        name: $0, nodeKey: .init(repeating: 1, count: SumLength.nodeKey),
        join: .init(repeating: 2, count: SumLength.kemKey + SumLength.signature))
    }
    let roster = Roster(order: order, session: 1, entries: entries)
    let container = QMS1.encrypt(
      plaintext: digest, key: key, width: 8, height: 4, channels: 1, bitsPerSample: 8,
      entropy: SystemEntropy())
    let samples = (0..<600).map { UInt8(truncatingIfNeeded: $0 % 2 * $0 / 7) }
    let stripes = StripeCipher(key: key, fileBytes: samples.count)
    return [
      (order.bytes, { try Order(bytes: $0).uploadBytes }),
      (roster.bytes, { try Roster(bytes: $0, order: order) }),
      (SumMessage.bytes(.join, order: order, session: 1), { try SumMessage($0, order: order) }),
      (container, { try QMS1.decrypt($0, key: key, cores: 1) }),
      (stripes.seal(samples, entropy: SystemEntropy()), { try stripes.open($0) }),
      // An owner of another site can seal any bytes.
      (
        Packing.pack(samples[...]),
        { try Packing.unpack($0, count: samples.count) ?? { throw ImageCipherError.wrongTable }() }
      ),
    ]
  }

  /// A master can send any record, and an owner of another site can seal any summary.
  private static func records() throws -> [Format] {
    let key = SecretBytes(Array(0..<32))
    let ring = KeyRing(keys: [
      KeyID(.identity(of: "a"), 1): key, KeyID(.image(CollectionName(site: "a")), 1): key,
    ])
    let ids = [0xBB, 0xEE, 0xDD, 0xCC].map { [UInt8](repeating: $0, count: 16) }
    let rows = [RowKind.object, .series, .study].enumerated().map { at, kind in
      var row = PlainRow(RowName(kind, ids[at]))
      row.facts.parent = ids[at + 1]
      row.objectKey = kind == .object ? key : nil
      return row
    }
    let summary = ObjectSummary(
      common: FileMetadata(frames: 1), instanceNumbers: [1, 2],
      places: SlicePlaces(slices: 2, normals: [2], positions: [2, 4000]))
    let cipher = PartCipher(summaryUnder: key)
    let record = ObjectRecord(
      objectID: ids[0], site: "a", pictures: [SearchablePicture()],
      sealedSummary: cipher.seal(summary), fileCount: 2, files: [ObjectFile()],
      rows: try RowCipher(site: "a", keys: ring).commit(of: rows).rows)
    func use(_ record: ObjectRecord) throws -> Any? {
      let view = try CaseView(record, keys: ring)
      return (record.files.map(view.entry), KeySlices.chosen(among: [view], encoder: 0))
    }
    func useSummary(_ bytes: [UInt8]) throws -> Any? {
      let summary = try ObjectSummary(decoding: bytes)
      var forged = record
      forged.sealedSummary = cipher.seal(summary)
      forged.fileCount = UInt32(summary.instanceNumbers.count)
      return try use(forged)
    }
    return [
      (record.encoded(), { try use(ObjectRecord(decoding: $0)) }), (summary.encoded(), useSummary),
    ]
  }

  /// A slave can hold any bytes, and a stolen master can seal any text.
  private static func blocks() -> [Format] {
    let key = SecretBytes(Array(0..<32))
    let ring = KeyRing(keys: [KeyID(.threshold, 1): key])
    func seal(_ text: [UInt8]) -> SealedBlock {
      let name = BlockName(generation: 0, sequence: 1, digest: BlockName.digest(of: text))
      return BlockCipher.seal(text, as: name, key: key, version: 1)
    }
    func open(_ bytes: [UInt8]) -> Any? {
      guard let name = BlockName(Array(bytes.prefix(BlockName.byteCount))) else { return nil }
      let block = SealedBlock(name: name, bytes: Array(bytes[BlockName.byteCount...]))
      return BlockCipher.open(block, keys: ring)
    }
    let text = JournalBlock(facts: [Fact(key: FactKey(kind: .row, scope: "a"))]).encoded()
    let sealed = seal(text)
    return [
      (sealed.name.bytes + sealed.bytes, open), (text, { BlockCipher.open(seal($0), keys: ring) }),
    ]
  }
}

import Base
import ImageEncoder
import Messages
import RPC
import Similarity
import SiteMessages

/// The encoders of a daemon: the default one, those of single modalities, and former ones whose
/// embeddings searches still compare (docs/operate/change-the-model.md).
public struct EncoderTable: Sendable {
  /// The encoders by their slots, which ``PictureProperties/encoder`` names. Invariant: the default
  /// one is first, and no version occurs twice.
  public private(set) var all: [PictureEncoder] = []
  /// The slots of the modalities that do not use the default encoder.
  private var slots: [String: UInt8] = [:]

  /// The key of the setting `encoder` that names former encoders.
  public static let formerKey = "former"
  private static let maximumCount = 16
  /// The modalities of DICOM (PS3.3 C.7.3.1.1.1) whose files have pictures.
  private static let modalities: Set<Substring> = Set(
    """
    BDUS BI BMD CFM CR CT DG DMS DX ES GM IO IVOCT IVUS LS MG MR NM OCT OP OPT OPTBSV OPTENF OSS \
    OT PA PT PX RF RG RTIMAGE SC SM TG US XA XC
    """.split(separator: " "))

  /// Creates a table. Without a default encoder it is empty.
  ///
  /// - Parameter byModality: encoders by the modalities that they embed, in capitals.
  public init(
    _ standard: PictureEncoder? = nil, byModality: [String: PictureEncoder] = [:],
    former: [PictureEncoder] = []
  ) {
    guard let standard else { return }
    all = [standard]
    for (modality, encoder) in byModality.sorted(by: { $0.key < $1.key }) {
      if case let slot = add(encoder), slot > 0 { slots[modality] = slot }
    }
    for encoder in former { _ = add(encoder) }
  }

  private mutating func add(_ encoder: PictureEncoder) -> UInt8 {
    if let known = slot(of: encoder.id) { return known }
    all.append(encoder)
    return UInt8(all.count - 1)
  }

  /// Reads the files of the setting `encoder`. Blocks on the disk.
  ///
  /// The default encoder may not have been downloaded yet; the table is then empty. Every other
  /// missing or damaged file is an error.
  ///
  /// - Parameter paths: the paths of each key of its table besides `default`.
  public init(standardPath: String?, paths: [String: [String]]) throws {
    func refusal(_ reason: String) -> RPCError { RPCError(.noModel, "'encoder' \(reason)") }
    guard let standardPath, try Runtime.disk.contains(standardPath) else {
      guard paths.isEmpty else {
        throw refusal("needs the file of its 'default' for all other pictures")
      }
      self.init()
      return
    }
    let distinct = Set([standardPath] + paths.values.joined())
    guard distinct.count <= Self.maximumCount else {
      throw refusal("may name \(Self.maximumCount - 1) files")
    }
    var pathOfModality: [String: String] = [:]
    for (key, named) in paths.sorted(by: { $0.key < $1.key }) where key != Self.formerKey {
      guard Self.modalities.contains(key.uppercased()[...]) else {
        throw refusal(
          "has the key '\(key)', which is neither a modality, such as DX, nor '\(Self.formerKey)'")
      }
      guard named.count == 1, pathOfModality.updateValue(named[0], forKey: key.uppercased()) == nil
      else { throw refusal("must name one file for \(key.uppercased())") }
    }
    var files: [String: PictureEncoder] = [:]
    for path in distinct.sorted() { files[path] = try PictureEncoder.reading(path) }
    self.init(
      files[standardPath], byModality: pathOfModality.compactMapValues { files[$0] },
      former: paths[Self.formerKey, default: []].compactMap { files[$0] })
  }

  /// Returns the slot of the encoder with this id, or nil if the table lacks it.
  public func slot(of id: UInt64) -> UInt8? { all.firstIndex { $0.id == id }.map(UInt8.init) }

  /// Returns the slot of the encoder that embeds the pictures of a modality.
  public func slot(ofModality modality: String) -> UInt8 { slots[modality.uppercased()] ?? 0 }

  /// Returns the slots whose embeddings the pictures of these modalities can have: all but those of
  /// other modalities. An empty list stands for all modalities.
  public func slots(ofModalities modalities: [String]) -> [UInt8] {
    let own = modalities.map(slot(ofModality:))
    return all.indices.map(UInt8.init).filter {
      own.isEmpty || own.contains($0) || !slots.values.contains($0)
    }
  }

  /// Returns the encoder that must embed an object's pictures, or nil if the table is empty.
  public func encoder(for object: CaseView) -> PictureEncoder? {
    all.isEmpty ? nil : all[Int(slot(ofModality: object.summary.common?.dicom?.modality ?? ""))]
  }

  /// Whether any modality has another encoder than the default one.
  public var dependsOnModality: Bool { !slots.isEmpty }

  /// Whether the encoder with this id embeds new pictures.
  public func embeds(by id: UInt64) -> Bool {
    slot(of: id).map { $0 == 0 || slots.values.contains($0) } ?? false
  }

  /// A number that differs for tables that fill an index differently. It is 0 for an empty table,
  /// and the id of a sole encoder.
  public var id: UInt64 {
    guard all.count > 1 else { return all.first?.id ?? 0 }
    let text = further.map { "\($0.version) \($0.modalities)" }.joined() + all[0].version
    return UInt64(bigEndian: sha256(Array(text.utf8)), at: 0) ?? 0
  }

  /// The encoders besides the default one.
  public var further: [EncoderStatus] {
    all.enumerated().dropFirst().map { slot, encoder in
      EncoderStatus(
        name: encoder.name, version: encoder.version,
        modalities: slots.filter { $0.value == slot }.keys.sorted())
    }
  }

  /// Why inference servers cannot be used now, or empty.
  public var problem: String {
    all.compactMap { encoder in
      encoder.problem.map { all.count > 1 ? "\(encoder.name): \($0)" : "\($0)" }
    }.joined(separator: "; ")
  }

  /// Starts a worker for each inference server, which checks it every 5 seconds.
  public func watch(on workers: Workers) {
    for (slot, encoder) in all.enumerated() {
      let name = slot == 0 ? "inference server" : "inference server \(slot)"
      encoder.watch(on: workers, named: name)
    }
  }

  /// Returns a query's embedding by the encoder in a slot, as a search takes it.
  ///
  /// - Parameter weighting: the weighting, or nil for the encoder's usual one.
  public func encoded(_ embedding: Embedding, by slot: UInt8, weighting: Search.Weighting? = nil)
    -> Search.Encoded
  {
    let encoder = all[Int(slot)]
    var encoded = Search.Encoded(
      embedding, spread: encoder.spread,
      weighting: weighting ?? Search.Weighting(of: encoder.embedded))
    if all.count > 1 { encoded.slot = slot }
    return encoded
  }
}

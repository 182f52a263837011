import ArgumentParser
import Base
import Campaigns
import DeepHash
import HashTraining
import Similarity
import Terminal

/// How `model publish` and `model accept` measure on a folder.
package struct ExaminationOptions: ParsableArguments, Sendable {
  @Option(
    help: ArgumentHelp("Attack this many queries of --data; 0 for none.", valueName: "count"))
  var attackQueries = 100

  package init() {}

  package func validate() throws {
    guard attackQueries >= 0 else { throw ValidationError("--attack-queries must be 0 or more") }
  }
}

/// A model file that daemons can use.
package struct CandidateModel: Sendable {
  package let bytes: [UInt8]
  /// Without what is measured on pictures.
  package var record = ModelRecord()
  fileprivate let name: String
  fileprivate let file: ModelFile

  package init(path: String) throws {
    try self.init(
      RegularFile.contents(of: path, maximumBytes: ModelRecord.maximumModelBytes), name: path)
  }

  package init(_ bytes: [UInt8], name: String) throws {
    (self.bytes, self.name) = (bytes, name)
    let model: HashModel
    do {
      model = try HashModel(safetensors: bytes, name: name)
      file = try ModelFile(safetensors: bytes)
    } catch { throw CommandFailure(.badInput, printable("\(error)")) }
    (record.model, record.bytes, record.bits) = (model.version, bytes.count, model.codeBits)
    (record.inputSide, record.codeSpace, record.probe) = (file.side, model.codeSpace, model.probe)
    let codewords = file.metadata[ModelFile.Field.codewords].flatMap { NumberList.numbers($0) }
    (record.classes, record.codewords) = (file.classes, codewords ?? [])
    record.program = "sfmedir \(Build.version)"
  }
}

/// Measures models on one split of a folder, as `model eval` does. Blocks.
package final class ModelExamination {
  private let folder: PictureFolder
  private let options: ExaminationOptions
  private let output: Output
  /// By the side of the input.
  private var sets: [Int: TrainingSet] = [:]
  /// By version.
  private var evaluations: [String: ModelEvaluation] = [:]

  private static let k = 100

  package init(data: String, _ options: ExaminationOptions, _ output: Output) throws {
    (self.options, self.output) = (options, output)
    folder = try Self.split(data, output)
    if let remark = folder.splitRemark { output.remark(remark) }
  }

  private static func split(_ data: String, _ output: Output) throws -> PictureFolder {
    do { return try PictureFolder(directory: data, split: .group, seed: 1) } catch {
      guard case .noGroups = error else { throw error }
      output.remark("\(data) is split at random; slices of one patient make the figures too good")
      return try PictureFolder(directory: data, split: .random, seed: 1)
    }
  }

  /// The model's record with all that is measured.
  ///
  /// - Parameter peers: those of its code space and length are measured together with it.
  package func record(of model: CandidateModel, peers: [CandidateModel] = []) throws -> ModelRecord
  {
    var record = model.record
    let own = try evaluate(model, attacks: options.attackQueries)
    record.figures = ModelRecord.Figures(
      pictures: own.queries, clean: own.clean.cuts[0].hashing,
      attacked: own.targeted?.trueLabel.cuts[0].hashing)
    record.testSet = folder.splitDigest
    record.distances = Self.distances(own.queryCodes, own.storedCodes, bits: record.bits)
    for peer in peers
    where peer.record.codeSpace == record.codeSpace && peer.record.bits == record.bits {
      let other = try evaluations[peer.record.model] ?? evaluate(peer, attacks: 0)
      record.exchanges.append(
        ModelRecord.Exchange(
          model: peer.record.model, forward: Self.loss(of: own, among: other),
          backward: Self.loss(of: other, among: own)))
    }
    return record
  }

  private func evaluate(_ model: CandidateModel, attacks: Int) throws -> ModelEvaluation {
    let side = model.file.side
    let set = try sets[side] ?? folder.load(side: side, isCancelled: { Interruption.happened })
    sets[side] = set
    let line = ProgressLine(output, messageSeconds: 30)
    defer { line.end() }
    var options = ModelEvaluation.Options()
    (options.ks, options.lanes) = ([Self.k], NetworkThreads.count())
    (options.measuresPixels, options.attacksAwayToo) = (false, false)
    options.attackedQueries = attacks
    if attacks == 0 { options.attack = nil }
    options.attackProgress = { line.show("\(Int(100 * $0)) %") }
    options.isCancelled = { Interruption.happened }
    let evaluation = try ModelEvaluation(model.file, set: set, folder: folder, options: options) {
      line.begin("\(model.name): \($0)")
    }
    evaluations[model.record.model] = evaluation
    return evaluation
  }

  private static func loss(of own: ModelEvaluation, among other: ModelEvaluation) -> Double {
    let mixed = RetrievalScores(queries: own.queryCodes, database: other.storedCodes, ks: [k])
    return own.clean.cuts[0].hashing - mixed.cuts[0].hashing
  }

  /// A distance without pairs gets the share of the one before it.
  static func distances(_ queries: LabelledCodes, _ stored: LabelledCodes, bits: Int) -> [Double] {
    // Most pictures share few codes, so this is much faster than a loop over all pairs.
    func groups(_ codes: LabelledCodes) -> [[UInt64]: Double] {
      Dictionary(
        zip(codes.codes, codes.labels).map { ([$0.bits, UInt64($1)], 1) }, uniquingKeysWith: +)
    }
    var pairs = [(all: Double, alike: Double)](repeating: (0, 0), count: bits + 1)
    let items = groups(stored)
    for (query, asked) in groups(queries) {
      for (item, count) in items {
        let distance = (query[0] ^ item[0]).nonzeroBitCount
        pairs[distance].all += asked * count
        if query[1] == item[1] { pairs[distance].alike += asked * count }
      }
    }
    return pairs.reduce(into: []) { $0.append($1.all > 0 ? $1.alike / $1.all : $0.last ?? 1) }
  }
}

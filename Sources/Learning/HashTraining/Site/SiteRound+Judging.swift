import Base
import Campaigns
import DeepHash

extension SiteRound {
  static let vetoFile = "veto"

  /// The saved veto, with its stage and classes. Figures are comparable only within a stage, and
  /// among the same classes.
  private struct StoredVeto: Codable {
    var stage: Int
    var classes: Set<Int>
    var veto = Veto()
  }

  func judge() throws -> Judgement {
    var judgement = Judgement()
    judgement.pictures = pictures.counts(of: pictures.training)
    let sample = pictures.sample(
      queries: 256, database: min(max(128, pictures.training.count / 8), 256))
    // A site that cannot measure retrieval still notices a model that gives no numbers.
    guard common.allSatisfy(\.isFinite),
      let stored = codes(of: sample?.database ?? Array(pictures.training.prefix(16))),
      let asked = codes(of: sample?.queries ?? [])
    else {
      judgement.objects = true
      return judgement
    }
    guard let sample else { return judgement }
    let found = precisions(of: asked, among: stored)
    var constant = stored
    constant.codes = stored.codes.map { _ in stored.codes[0] }
    let chance = precisions(of: asked, among: constant).reduce(0, +) / Double(found.count)
    let queries = zip(sample.queries, found).map { image, precision in
      let file = pictures.files[image]
      return Veto.Query(
        id: String(file.identity.file.prefix(12)), patient: file.patient,
        label: pictures.set.labels[image], precision: precision)
    }
    var memory = StoredVeto(stage: order.stage, classes: Set(stored.labels))
    if let known = state.read(Self.vetoFile, as: StoredVeto.self)?.header,
      known.stage == memory.stage, known.classes == memory.classes
    {
      memory = known
    }
    let (objects, figures) = memory.veto.judge(
      queries, position: order.position, vetoLoss: plan.terms.vetoLoss, chance: chance,
      plan.strictness(
        stage: order.stage, position: order.position, pictures: pictures.training.count))
    try state.write(memory, to: Self.vetoFile)
    judgement.objects = objects
    judgement.figures = figures.mapValues { ($0 * 1000).rounded() / 1000 }
    judgement.queries = found.count
    judgement.precisionSum = found.reduce(0, +)
    if order.position == plan.terms.stages[order.stage].rounds {
      try addFinalFigures(to: &judgement)
    }
    return judgement
  }

  /// Measures a stage's last model in full, because its figures go into the stage's record.
  private func addFinalFigures(to judgement: inout Judgement) throws {
    let model = ModelFile(configuration: plan.configuration, parameters: common, metadata: [:])
    do {
      let figures = try pictures.figures(of: model, lanes: network.laneCount, control: control)
      judgement.queries = figures.queries
      judgement.precisionSum = figures.clean * Double(figures.queries)
      judgement.attackedQueries = figures.attackedQueries
      judgement.attackedPrecisionSum = figures.attacked * Double(figures.attackedQueries)
    } catch is ModelFileError {
      judgement.objects = true
    }
  }

  /// Returns the hash codes of these pictures, or nil if an output is not finite.
  private func codes(of images: [Int]) -> LabelledCodes? {
    let outputs = try? network.checkedOutputs(
      of: pictures.set, images: images, isCancelled: control.measuring(images.count))
    return outputs.map {
      LabelledCodes(outputs: $0, bits: plan.terms.bits, labels: pictures.set.labels(of: images))
    }
  }

  /// Estimates each query's average precision at 100 among all training pictures.
  private func precisions(of queries: LabelledCodes, among sample: LabelledCodes) -> [Double] {
    let count = sample.codes.count
    let k = max(20, 100 * count / pictures.training.count)
    return queries.codes.indices.map { number in
      // Each query breaks ties in another order. Otherwise one wrong picture that wins the ties
      // would lower the precision of a whole class.
      var random = SplitMix64(seed: UInt64(number))
      let distances = sample.codes.map { $0.hammingDistance(to: queries.codes[number]) }
      let ranking = (0..<count).shuffled(using: &random).sorted { distances[$0] < distances[$1] }
        .map { sample.labels[$0] == queries.labels[number] }
      return AveragePrecision.ranked(ranking, at: k, relevant: ranking.count { $0 }, .hashing)
    }
  }
}

extension SitePictures {
  /// Measures a model as `sfmedir-lab model eval` does.
  func figures(of model: ModelFile, lanes: Int, control: JobControl) throws -> SiteFigures {
    guard let (queries, database) = sample(queries: 4096, database: 16384) else {
      throw SiteError.nothingToMeasure
    }
    var options = ModelEvaluation.Options()
    options.ks = [100]
    options.attackedQueries = 64
    options.lanes = lanes
    options.attacksAwayToo = false
    options.measuresPixels = false
    options.isCancelled = control.measuring(queries.count)
    let evaluation = try ModelEvaluation(
      model, set: set, queries: queries, database: database, options: options)
    var figures = SiteFigures()
    figures.queries = queries.count
    figures.database = database.count
    figures.clean = evaluation.clean.cuts[0].hashing
    figures.chance = evaluation.shuffled.cuts[0].hashing
    figures.attackedQueries = evaluation.targeted?.queries ?? 0
    figures.attacked = evaluation.targeted?.trueLabel.cuts[0].hashing ?? 0
    return figures
  }
}

extension JobControl {
  /// A check for cancellation that never cancels, but halts during a pause.
  fileprivate func measuring(_ pictures: Int) -> @Sendable () -> Bool {
    { [self] in
      proceed(TrainerProgress(.measuring, done: 0, total: pictures))
      return false
    }
  }
}

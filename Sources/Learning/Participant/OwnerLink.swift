import Campaigns
import Federation
import LearningMessages
import Messages
import RPC
import Similarity
import SiteMessages

/// The calls of a participant to the owner of its site, which has the keys.
struct OwnerLink: Sendable {
  let channel: Channel

  /// Returns whether the owner is busy with uploads. An owner that is down has none, but one that
  /// answers too slowly counts as busy.
  func isUploading() async -> Bool {
    do {
      return try await ask(ImageOwnerMethods.checkUploads, Empty(), seconds: 2).isUploading
    } catch {
      return (error as? RPCError)?.code == .deadlineExceeded
    }
  }

  func ask<Request>(
    _ method: Method<Request, TrainingAnswer>, _ request: Request, seconds: Int = 60
  ) async throws -> TrainingAnswer {
    try await channel.unary(method, request, CallOptions(timeout: .seconds(seconds)))
  }

  /// Asks the owner about a head. `pooled` has the moments of the question's pooled sums, if any.
  /// - Returns: the answer, and the site's moments. These are empty unless the question wants them
  ///   and there is no obstacle.
  func head(_ question: HeadQuestion, pooled: [UInt8] = []) async throws -> (
    answer: HeadAnswer, moments: [Float]
  ) {
    let call = try await channel.open(
      ImageOwnerMethods.contributeToHead, CallOptions(timeout: .seconds(3600)))
    defer { call.cancel() }
    do {
      try await call.send(question)
      if !pooled.isEmpty { try await call.send(bulk: pooled) }
      try await call.finishSending()
      guard let answer = try await call.receiveMessage()?.head else {
        throw RPCError(.internalError, "the owner has not answered for the head")
      }
      var bytes: [UInt8] = []
      if question.wantsMoments, answer.obstacle.isEmpty {
        let size = 4 * question.momentCount
        bytes = try await call.receiveBulk(count: UInt64(size), maximum: size)
      }
      _ = try await call.receive()
      return (answer, ParameterBytes.decode(bytes) ?? [])
    } catch let error as RPCError where error.code == .invalidArgument {
      // The terms and the sums come from the coordinator, so a retry would not help.
      throw TrainingError.badOrder(error.message)
    }
  }
}

extension HeadQuestion {
  init(_ terms: CampaignTerms, _ head: CampaignTerms.Head) {
    self.init(
      label: head.label, classes: terms.classes.map(\.name), encoder: head.encoder,
      maximumPictures: UInt32(terms.weightCap), minimumPatients: UInt32(head.minimumPatients),
      minimumClassPatients: UInt32(head.minimumClassPatients), termsDigest: terms.digest,
      campaign: terms.name, kind: head.kind ?? "",
      words: head.kind == nil ? [] : terms.classes.map { head.words[$0.name] ?? "" })
  }

  var momentCount: Int { HeadSums.momentCount(classes: classes.count, areFindings: !kind.isEmpty) }
}

extension HeadAnswer {
  /// The statistics to upload. The margin takes the place of the loss, so the round has the mean of
  /// the sites' margins.
  var statistics: [UInt32] {
    func sum(ofMean bits: UInt64) -> RoundStatistics.Precision {
      RoundStatistics.Precision(
        queries: Int(queries), sum: Double(bitPattern: bits) * Double(queries))
    }
    let counts = pictures.map { Int($0) }
    return RoundStatistics(
      weight: allPictures > 0 ? Int(allPictures) : counts.reduce(0, +), steps: 0,
      loss: Double(bitPattern: margin),
      clean: sum(ofMean: precision),
      attacked: sum(ofMean: precisionWithout), pictures: counts
    ).words
  }

  func report(for terms: CampaignTerms) -> SitePictures {
    let rows = zip(terms.classes, pictures).map {
      ClassPictures(name: $0.name, training: UInt64($1))
    }
    return SitePictures(
      classes: rows, unlabelled: unlabelled, excluded: withheld, obstacle: obstacle)
  }
}

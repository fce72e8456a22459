package standin;

import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.CreateAclsResponseData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsResponseData;
import org.apache.kafka.common.message.DescribeAclsResponseData;
import org.apache.kafka.common.message.DescribeDelegationTokenRequestData;
import org.apache.kafka.common.message.DescribeDelegationTokenResponseData;
import org.apache.kafka.common.message.DescribeUserScramCredentialsRequestData;
import org.apache.kafka.common.message.DescribeUserScramCredentialsResponseData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.common.requests.DescribeDelegationTokenResponse;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.security.token.delegation.TokenInformation;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** Reads and changes ACLs, and looks for SCRAM users and delegation tokens, with requests to a node. */
public final class SecurityViews {
    private SecurityViews() {}

    public static Option<Plugin<Authorizer>> authorizer(Node node) {
        if (node.config.getString("authorizer.class.name").isEmpty()) {
            return Option.empty();
        }
        Authorizer authorizer = View.of(Authorizer.class, new Object() {
            Iterable<AclBinding> acls(AclBindingFilter filter) {
                DescribeAclsResponseData response = node.ask(new DescribeAclsRequest.Builder(filter).build((short) 3).data(), 3);
                Errors.forCode(response.errorCode()).maybeThrow();
                return DescribeAclsResponse.aclBindings(response.resources());
            }

            List<?> createAcls(AuthorizableRequestContext context, List<AclBinding> acls) {
                var request = new CreateAclsRequestData().setCreations(acls.stream().map(CreateAclsRequest::aclCreation).toList());
                CreateAclsResponseData response = node.ask(request, 3);
                response.results().forEach(result -> Errors.forCode(result.errorCode()).maybeThrow());
                return acls.stream().map(acl -> CompletableFuture.completedFuture(AclCreateResult.SUCCESS)).toList();
            }

            List<?> deleteAcls(AuthorizableRequestContext context, List<AclBindingFilter> filters) {
                var request = new DeleteAclsRequestData().setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList());
                DeleteAclsResponseData response = node.ask(request, 3);
                node.brokers().forEach(MetadataViews::catchUp);
                return response.filterResults().stream().map(result -> {
                    Errors.forCode(result.errorCode()).maybeThrow();
                    var deleted = result.matchingAcls().stream().map(DeleteAclsResponse::aclBinding)
                            .map(AclDeleteResult.AclBindingDeleteResult::new);
                    return CompletableFuture.completedFuture(new AclDeleteResult(deleted.toList()));
                }).toList();
            }
        });
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
    }

    /** Only a super user is shown the tokens of other users, and there is none without an authorizer. */
    public static DelegationTokenCache tokens(Node node) {
        if (authorizer(node).isEmpty()) {
            throw new NoSuchMethodError("KafkaBroker.tokenCache() without an authorizer");
        }
        return View.of(DelegationTokenCache.class, new Object() {
            Collection<TokenInformation> tokens() {
                DescribeDelegationTokenResponseData response = node.ask(new DescribeDelegationTokenRequestData().setOwners(null), 3);
                Errors.forCode(response.errorCode()).maybeThrow();
                return new DescribeDelegationTokenResponse(response).tokens().stream().map(DelegationToken::tokenInfo).toList();
            }
        });
    }

    /** The SCRAM users that the broker has at this moment, without their keys. A test only waits for a user to appear. */
    public static CredentialProvider credentials(Node node) {
        MetadataViews.catchUp(node);
        CredentialProvider provider = new CredentialProvider(ScramMechanism.mechanismNames(), null);
        DescribeUserScramCredentialsResponseData response = node.ask(new DescribeUserScramCredentialsRequestData().setUsers(null), 0);
        for (var user : response.results()) {
            for (var stored : user.credentialInfos()) {
                String mechanism = org.apache.kafka.clients.admin.ScramMechanism.fromType(stored.mechanism()).mechanismName();
                ScramCredential credential = new ScramCredential(new byte[0], new byte[0], new byte[0], stored.iterations());
                provider.credentialCache.cache(mechanism, ScramCredential.class).put(user.user(), credential);
            }
        }
        return provider;
    }
}

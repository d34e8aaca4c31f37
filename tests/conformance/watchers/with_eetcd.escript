%% Prints the events that Erlang's eetcd gets. tests/system/compatibility/test_watchers.py has the arguments and the format.
%% With only a host and a port, it campaigns, and fails unless it learns that it has won.

-mode(compile).

main([Host, Port | Rest]) ->
    logger:set_primary_config(level, warning),
    {ok, _} = application:ensure_all_started(eetcd),
    {ok, _} = eetcd:open(etcd, [Host ++ ":" ++ Port]),
    case Rest of
        [Prefix, Revision] -> watch(Prefix, list_to_integer(Revision));
        [] -> campaign()
    end.

watch(Prefix, Revision) ->
    Request = eetcd_watch:with_prefix(#{key => Prefix, start_revision => Revision, prev_kv => true}),
    % Later releases return a longer tuple.
    print_events(element(2, eetcd_watch:watch(etcd, Request, 60000))).

print_events(Watch) ->
    case eetcd_watch:watch_stream(Watch, next_message()) of
        {ok, Next, #{events := Events}} ->
            lists:foreach(fun print/1, Events),
            print_events(Next);
        {more, Next} ->
            print_events(Next)
    end.

print(#{kv := #{mod_revision := Revision, key := Key, value := Value}} = Event) ->
    #{value := Previous} = maps:get(prev_kv, Event, #{value => <<>>}),
    io:format("~b ~s ~b ~b~n", [Revision, Key, byte_size(Value), byte_size(Previous)]).

campaign() ->
    {ok, #{'ID' := Lease}} = eetcd_lease:grant(etcd, 600),
    {ok, Campaign} = eetcd_election:campaign_request(etcd, <<"election">>, Lease, <<"candidate">>),
    {ok, #{campaign := #{lease := Lease}}} = eetcd_election:campaign_response(Campaign, next_message()).

next_message() ->
    receive Message -> Message end.
